// Package browser contains only tests. They test nsqadmin, with a real browser and without one,
// against a cluster of real processes. "make browser" runs them. They are skipped if Chromium
// is not installed. NSQRAFT_BROWSER selects another browser, or none.
//
// A stack is the cluster under test. A tab is a browser window, which fails its test on any console
// error, failed request or violation of the content security policy. A reader is a client without
// JavaScript that validates the HTML of pages. Tests that use only a reader need no browser.
//
// Tests with a tab save screenshots in artefacts/browser.
package browser
