// Package browser contains only tests. They test nsqadmin, with a real browser and without one,
// against a cluster of real processes. "make browser" runs them. They are skipped if Chromium
// is not installed. NSQRAFT_BROWSER selects another browser, or none.
//
//	main_test.go      the browser and the programs, set up once
//	stack_test.go     the cluster under test
//	tab_test.go       one browser tab, and the errors that it reports
//	browser_test.go   the pages in the browser; keyboard_test.go: without a mouse
//	live_test.go      live updates, such as a killed leader or a stopped nsqd
//	nginx_test.go     behind nginx, with its default and the documented configuration
//	reader_test.go    a client without JavaScript, and its checks of a page
//	plain_test.go     the pages without JavaScript
//	wellformed_test.go, audit_test.go  invalid HTML, low contrast and overflow
//	pictures_test.go  "make pictures"
//
// Each test saves screenshots in artefacts/browser.
package browser
