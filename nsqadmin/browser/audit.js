(() => {
	const faults = new Set();
	const all = (selector, root = document) => [...root.querySelectorAll(selector)];
	const describe = e => e.tagName.toLowerCase() + (e.id ? '#' + e.id : '') + (e.getAttribute('class') || '').trim().split(/\s+/).map(c => c && '.' + c).join('');
	const seen = e => e.checkVisibility({opacityProperty: true, visibilityProperty: true}) && !e.closest('[aria-hidden=true]');
	const drawn = e => { const box = e.getBoundingClientRect(); return seen(e) && box.width > 1 && box.height > 1; };
	const text = e => e?.checkVisibility() ? e.innerText : e?.textContent;
	const called = e => {
		const by = (e.getAttribute('aria-labelledby') || '').split(/\s+/).map(id => text(document.getElementById(id))).join(' ');
		const own = e.matches('a, button, summary, option') ? text(e) : e.type === 'submit' ? e.value : '';
		return [by, e.getAttribute('aria-label'), e.labels?.length && text(e.labels[0]), e.alt, own, e.title].map(t => (t || '').trim()).find(t => t)?.replace(/\s+/g, ' ') || '';
	};
	const fault = (e, text) => faults.add(describe(e) + ' ' + text);
	const part = document.querySelector('dialog[open]') || document.body; // what is behind a dialog cannot be reached

	// Accessible names, which screen readers announce.
	const controls = all('a[href], button, input:not([type=hidden]), select, textarea, summary, [tabindex="0"]', part).filter(seen);
	const leads = new Map();
	for (const e of controls) {
		const name = called(e);
		if (!name) fault(e, 'has no name');
		if (e.matches('a') && !e.closest('nav, th')) { // these provide their own context
			if (leads.has(name) && leads.get(name) !== e.href) fault(e, 'is called ' + name + ', like a link to another place');
			leads.set(name, e.href);
		}
	}
	for (const e of all('img, [role=img], table, dialog, nav, [role=region]', part).filter(seen)) if (!called(e) && e.getAttribute('alt') !== '') fault(e, 'has no name');
	for (const e of all(':is(p, div, span, b, i, small, strong, em, code, dt, dd):not([role])')) {
		if (e.matches('[aria-label], [aria-labelledby]')) fault(e, 'has a name that is not read out, for it has no role');
	}
	const names = new Map();
	for (const e of all('nav, [role=region], [role=search]', part).filter(seen)) {
		const key = (e.getAttribute('role') || e.tagName.toLowerCase()) + ' ' + called(e);
		if (names.has(key)) fault(e, 'is called like another: ' + key);
		names.set(key, e);
	}

	// Structure, by which screen reader users navigate.
	if (!document.documentElement.lang) faults.add('the page does not say its language');
	let level = 0;
	for (const e of all('h1, h2, h3, h4, h5, h6', part).filter(seen)) {
		const own = +e.tagName[1];
		if (own > level + 1 && part === document.body) fault(e, 'skips a level of headings: ' + e.innerText);
		level = own;
	}
	const ids = new Set();
	for (const e of all('[id]')) {
		if (ids.has(e.id)) fault(e, 'has the id of another');
		ids.add(e.id);
	}
	for (const name of ['aria-labelledby', 'aria-describedby', 'aria-controls', 'aria-owns', 'for']) {
		for (const e of all(`[${name}]`)) for (const id of e.getAttribute(name).split(/\s+/)) if (!ids.has(id)) fault(e, `refers with ${name} to ${id}, which is not there`);
	}
	for (const e of all('table', part).filter(seen)) {
		const columns = Math.max(...[...e.rows].map(r => r.cells.length));
		if (columns > 1 && !e.querySelector('th')) fault(e, 'has no headings');
		for (const th of all('th', e)) if (!th.textContent.trim() && !th.querySelector('input')) fault(th, 'is an empty heading');
	}
	for (const e of all('li', part)) if (!e.parentElement.matches('ul, ol')) fault(e, 'is in no list');
	for (const e of all('dt, dd', part)) if (!e.parentElement.matches('dl, dl > div')) fault(e, 'is in no list');

	const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), pale = new Set();
	while (walk.nextNode()) {
		const text = walk.currentNode.data.trim(), e = walk.currentNode.parentElement;
		if (!text || !drawn(e) || e.closest('script, style, [disabled], title, desc')) continue;
		if (!e.closest('header, nav, main, footer, dialog, [role=region], [role=status], [role=alert], .skip') ) fault(e, 'is in no part of the page: ' + text.slice(0, 40));
		readable(e, text);
	}

	// A link within a sentence must differ by more than its colour.
	for (const e of all('p a, li a', part).filter(drawn)) {
		const around = e.parentElement, style = getComputedStyle(e);
		const beside = [...around.childNodes].filter(n => n.nodeType === 3).map(n => n.data.trim()).join('');
		if (/\w{2}/.test(beside) && style.display === 'inline' && !style.textDecorationLine.includes('underline')) fault(e, 'is known as a link by its colour only: ' + e.innerText);
	}

	// Targets are 24 px in size or 24 px apart (WCAG 2.2, 2.5.8). Inline targets are exempt.
	const inSentence = e => getComputedStyle(e).display === 'inline' && [...e.parentElement.childNodes].some(n => n.nodeType === 3 && /\w/.test(n.data));
	const targets = controls.filter(drawn).filter(e => !e.disabled && !inSentence(e)).map(e => {
		const label = e.matches('input') && e.closest('label');
		const box = (label || e).getBoundingClientRect();
		return {e, box, x: box.x + box.width / 2, y: box.y + box.height / 2, small: box.width < 23.5 || box.height < 23.5};
	});
	for (const t of targets.filter(t => t.small)) {
		const near = targets.find(o => o !== t && !o.e.contains(t.e) && !t.e.contains(o.e) && (o.small
			? Math.hypot(o.x - t.x, o.y - t.y) < 23.5
			: Math.hypot(Math.max(o.box.left - t.x, 0, t.x - o.box.right), Math.max(o.box.top - t.y, 0, t.y - o.box.bottom)) < 11.75));
		if (near) fault(t.e, `is a target of ${Math.round(t.box.width)} × ${Math.round(t.box.height)} px beside ${describe(near.e)}: ${called(t.e)}`);
	}

	// Scrollable regions must be reachable by keyboard.
	for (const e of all('*', part).filter(drawn)) {
		const style = getComputedStyle(e);
		if (!/auto|scroll/.test(style.overflowX + style.overflowY) || e.scrollWidth <= e.clientWidth + 1 && e.scrollHeight <= e.clientHeight + 1) continue;
		if (e.tabIndex < 0 && !all('a[href], button, input, select, textarea, summary, [tabindex="0"]', e).some(drawn)) fault(e, 'scrolls, and has nothing that takes the focus');
	}

	// Contrast (WCAG 2.2, 1.4.3).
	function readable(e, text) {
		const style = getComputedStyle(e), below = ground(e);
		const ink = over(srgb(e.closest('svg') ? style.fill : style.color), below);
		const [a, b] = [light(ink), light(below)], ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05);
		const size = parseFloat(style.fontSize), large = size >= 24 || size >= 18.66 && style.fontWeight >= 700;
		if (ratio >= (large ? 3 : 4.5) - .01 || pale.has(describe(e))) return;
		pale.add(describe(e));
		fault(e, 'has a contrast of ' + ratio.toFixed(2) + ': ' + text.slice(0, 40));
	}
	function srgb(c) { // also of color-mix() and oklch()
		const m = /^rgba?\(/.test(c) && c.match(/[\d.]+/g).map(Number);
		if (m) return {r: m[0], g: m[1], b: m[2], a: m.length > 3 ? m[3] : 1};
		const x = document.createElement('canvas').getContext('2d');
		x.fillStyle = c; x.fillRect(0, 0, 1, 1);
		const d = x.getImageData(0, 0, 1, 1).data;
		return {r: d[0], g: d[1], b: d[2], a: d[3] / 255};
	}
	function over(top, below) {
		const mix = k => top[k] * top.a + below[k] * (1 - top.a);
		return {r: mix('r'), g: mix('g'), b: mix('b'), a: 1};
	}
	function light(c) {
		const f = v => { v /= 255; return v <= .03928 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4; };
		return .2126 * f(c.r) + .7152 * f(c.g) + .0722 * f(c.b);
	}
	function ground(e) {
		const layers = [];
		for (; e; e = e.parentElement) {
			const c = srgb(getComputedStyle(e).backgroundColor);
			if (c.a > 0) layers.push(c);
			if (c.a === 1) break;
		}
		const dark = matchMedia('(prefers-color-scheme: dark)').matches && getComputedStyle(document.documentElement).colorScheme.includes('dark');
		return layers.reverse().reduce((below, top) => over(top, below), dark ? {r: 18, g: 18, b: 18, a: 1} : {r: 255, g: 255, b: 255, a: 1});
	}

	// The page must not be wider than the window.
	const wide = document.documentElement.clientWidth;
	if (document.documentElement.scrollWidth > wide) {
		let worst = null;
		for (const e of all('*', document.body)) {
			let scrolls = false, from = getComputedStyle(e).position === 'absolute' ? e.offsetParent : e.parentElement;
			for (let p = from; p && p !== document.body; p = p.parentElement) scrolls ||= getComputedStyle(p).overflowX !== 'visible';
			const right = e.getBoundingClientRect().right;
			if (!scrolls && right > wide + .5 && (!worst || right > worst.right)) worst = {right, name: describe(e)};
		}
		faults.add('the page is ' + document.documentElement.scrollWidth + ' wide in a window of ' + wide + (worst ? ', by ' + worst.name : ''));
	}
	return [...faults];
})()
