// Package testkit starts a whole nsqadmin and fake daemons for tests, and sends requests to them.
//
// It imports package nsqadmin, so only external test packages can use it. Released programs must not
// import it.
package testkit
