// Package localtime makes the variable TZ work without time zone files, which container images
// lack. Programs import it for that effect.
//
// Importing time/tzdata is not enough: the local zone is loaded on first use, which can happen while
// a package that is initialized earlier computes a variable.
package localtime

import (
	"os"
	"strings"
	"time"
	_ "time/tzdata"
)

func init() {
	if name := strings.TrimPrefix(os.Getenv("TZ"), ":"); name != "" {
		if zone, err := time.LoadLocation(name); err == nil { // otherwise package time's choice stands
			time.Local = zone
		}
	}
}
