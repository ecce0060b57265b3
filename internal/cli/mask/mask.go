// Package mask removes secrets from output that others may read: logs, the daemons'
// configuration endpoints and nsqctl's output. It recognizes secret options by name, as with
// --lookupd-token, so new options are covered automatically.
package mask

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Masked is the replacement for a secret.
const Masked = "***"

var (
	secretName = regexp.MustCompile(`(?i)secret|passw|token|credential|apikey|api[-_]key`)
	webhook    = regexp.MustCompile(`(?i)notification[-_]http[-_]endpoint`)
	userinfo   = regexp.MustCompile(`://[^/?#@\s"']+@`)
	parameter  = regexp.MustCompile(`(?i)([?&][^=&\s"']*(?:secret|passw|token|credential|key|sig)[^=&\s"']*=)[^&\s"']+`)
	bearer     = regexp.MustCompile(`(?i)((?:bearer|basic)\s+)[A-Za-z0-9+/_.=~-]{8,}`)
)

// Secret reports whether the option called name holds a secret. name may be a flag, a file key
// or an environment variable.
func Secret(name string) bool { return secretName.MatchString(name) }

// Text masks passwords and tokens in text: URL user info, secret-looking query parameters, and
// the credentials after "Bearer" or "Basic".
func Text(text string) string {
	text = userinfo.ReplaceAllString(text, "://"+Masked+"@")
	text = parameter.ReplaceAllString(text, "${1}"+Masked)
	return bearer.ReplaceAllString(text, "${1}"+Masked)
}

// Option returns an option's value in a form that is safe to display. A non-empty secret
// becomes Masked. A webhook URL is reduced to its scheme and host, because its path often
// contains a secret. Other values are passed through Text.
func Option(name, value string) string {
	switch {
	case value == "":
		return ""
	case webhook.MatchString(name):
		if u, err := url.Parse(value); err == nil && u.Host != "" {
			return u.Scheme + "://" + u.Host + "/..."
		}
		return Masked
	case Secret(name):
		return Masked
	}
	return Text(value)
}

// Arguments returns a copy of a program's arguments with secrets masked.
func Arguments(args []string) []string {
	shown := slices.Clone(args)
	secret := false // the previous argument was the name of a secret
	for i, arg := range args {
		name, value, given := strings.Cut(arg, "=")
		switch {
		case secret:
			shown[i] = Masked
		case given:
			shown[i] = name + "=" + Option(name, value)
		default:
			shown[i] = Text(arg)
		}
		// A space after = or a comma moves the secret to the next argument, as in
		// "--lookupd-token= x" or "--producer-opt=auth_secret, x".
		flagWithoutValue := value == "" && strings.HasPrefix(name, "-")
		valueFollows := flagWithoutValue || strings.HasSuffix(arg, ",")
		secret = !secret && valueFollows && Secret(arg)
	}
	return shown
}
