package nsqadmin

import (
	"fmt"
	"reflect"
	"strings"

	"nsqraft/internal/cli/mask"
)

// A pageConfig holds the options that pages need. It does not change after Open.
type pageConfig struct {
	basePath     string // "" or "/admin": the prefix of every link
	version      string
	messageView  bool      // peek works
	loginEnabled bool      // a users file is configured, so /login is available
	staticDir    string    // --dev-static-dir; "": use the embedded assets
	settings     []setting // for /config, secrets masked; in the order of Options
}

// A setting is an option with its effective value.
type setting struct {
	Name, Value, Default string
	Usage                string
}

func newPageConfig(o *Options) *pageConfig {
	s := &pageConfig{basePath: strings.TrimSuffix(o.BasePath, "/"), version: Version, messageView: !o.DisableMessageView, loginEnabled: o.AuthFile != "", staticDir: o.DevStaticDir}
	values, defaults := reflect.ValueOf(*o), reflect.ValueOf(*DefaultOptions())
	for i := range values.NumField() {
		tag := values.Type().Field(i).Tag
		s.settings = append(s.settings, setting{
			Name:    tag.Get("flag"),
			Value:   mask.Option(tag.Get("flag"), settingText(values.Field(i))),
			Default: settingText(defaults.Field(i)),
			Usage:   tag.Get("usage"),
		})
	}
	return s
}

func settingText(v reflect.Value) string {
	if list, ok := v.Interface().([]string); ok {
		return strings.Join(list, ", ")
	}
	return fmt.Sprint(v.Interface())
}
