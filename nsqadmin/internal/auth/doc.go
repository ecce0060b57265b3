// Package auth determines the user and role of an HTTP request to nsqadmin.
//
// An Authenticator uses a users file, the header of a trusted proxy, or both. WithIdentity attaches
// its result to the request, and handlers read it with UserOf. The handlers decide which role an
// operation requires.
package auth
