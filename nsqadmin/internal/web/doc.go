// Package web is nsqadmin's web interface: the pages, their forms, templates and assets.
//
// A handler builds its page from the newest View of a Source. The layout template wraps the page's own
// template. Pages work without JavaScript. With JavaScript, a server-sent event announces each new
// View, and the script fetches the page again and replaces its live parts.
//
// Pages contain no inline scripts or styles, because the Content-Security-Policy forbids them. Every
// link starts with the base path. Only POST requests perform actions, and a destructive action
// requires a confirmation. Package nsqadmin authenticates each request and checks the role of its route
// first, so a new route needs an entry in routeRoles there.
//
// The templates are indented HTML, in which a line break counts as a space. Where that space would show,
// such as before a full stop, a trim marker removes it.
//
// The page_ files build one page or group of pages each. The form_ files preview and perform actions.
package web
