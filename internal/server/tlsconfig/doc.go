// Package tlsconfig reads certificates, private keys and CAs from PEM files, builds TLS
// configurations from them, and reloads them while they are in use. It also signs certificates
// for nsqctl's CA and for tests.
package tlsconfig
