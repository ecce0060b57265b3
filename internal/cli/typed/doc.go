// Package typed parses user input for all programs: the values of flags, environment variables
// and configuration files, addresses, and text files. The error for an invalid value quotes that value.
package typed
