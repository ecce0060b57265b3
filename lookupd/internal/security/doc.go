// Package security authenticates and authorizes the clients of nsqlookupd.
//
// Certificates serves TLS and plaintext on the same port, and closes connections whose certificate is
// no longer trusted. Rules enforces the roles of --auth-file on HTTP routes and TCP commands. Every
// route and command must have a role in routeRoles or commandRoles. Without that file, TrustedHosts restricts
// the powers that upstream NSQ lacks.
//
// The Raft port has its own TLS configuration, which package lookupd builds.
package security
