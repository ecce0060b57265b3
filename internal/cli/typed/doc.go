// Package typed parses user input for all programs: the values of flags, environment variables
// and configuration files, addresses, and text files. It removes the whitespace, quotes and
// byte-order marks that editors, shells and tools leave around a value. The error for an
// invalid value quotes that value.
package typed
