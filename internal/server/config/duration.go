package config

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// implausibleRatio is the factor by which a number in a file must be below the option's typical
// value to cause a warning. A number that was meant as seconds is about 1000 times too small.
const implausibleRatio = 60

// bareDuration parses an integer without a unit as milliseconds. Upstream NSQ does that in
// configuration files, and rejects such a flag.
func bareDuration(text string) (d time.Duration, ok bool) {
	const most = math.MaxInt64 / int64(time.Millisecond)
	ms, err := strconv.ParseInt(text, 10, 64)
	return time.Duration(ms) * time.Millisecond, err == nil && -most <= ms && ms <= most
}

// unitWarnings returns the result of unitWarning for each duration that has one. file is the name of
// the configuration file.
func unitWarnings(options []*option, file string, env func(string) (string, bool)) (warnings []string) {
	for _, o := range options {
		if o.field.Type() != durationType {
			continue
		}
		if w := o.unitWarning(file, env); w != "" {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// unitWarning returns a warning if the value in effect is a number other than 0 without a unit, and
// otherwise "". Milliseconds are normal in upstream NSQ's files, so a number in a file must also be
// implausibly short.
func (o *option) unitWarning(file string, env func(string) (string, bool)) string {
	var origin, text string
	inFile := false
	switch {
	case o.flagged.IsValid():
		origin, text = "flag --"+o.flag, o.flagText
	case o.source == FromEnvironment:
		origin, text = o.variable(env)
		origin = "environment variable " + origin
	case o.source == FromFile:
		origin, text = "key "+o.key+" in "+file, o.fileText
		inFile = true
	}
	d, bare := bareDuration(strings.TrimSpace(text))
	implausiblyShort := d > 0 && d < o.typical/implausibleRatio
	if !bare || d == 0 || (inFile && !implausiblyShort) {
		return ""
	}
	return fmt.Sprintf(`%s: %d has no unit, so it means %[2]d milliseconds; write "%[2]ds" for seconds or "%[2]dms" for milliseconds`,
		origin, d.Milliseconds())
}
