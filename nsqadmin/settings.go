package nsqadmin

import (
	"fmt"
	"reflect"
	"strings"

	"nsqraft/internal/cli/mask"
	"nsqraft/nsqadmin/internal/web"
)

// newPageConfig returns the options that the pages need. The settings are in the order of Options.
func newPageConfig(o *Options) web.Config {
	c := web.Config{
		BasePath:     strings.TrimSuffix(o.BasePath, "/"),
		Version:      Version,
		MessageView:  !o.DisableMessageView,
		LoginEnabled: o.AuthFile != "",
		StaticDir:    o.DevStaticDir,
	}
	values := reflect.ValueOf(*o)
	defaults := reflect.ValueOf(*DefaultOptions())
	for i := range values.NumField() {
		tag := values.Type().Field(i).Tag
		c.Settings = append(c.Settings, web.Setting{
			Name:    tag.Get("flag"),
			Value:   mask.Option(tag.Get("flag"), settingText(values.Field(i))),
			Default: settingText(defaults.Field(i)),
			Usage:   tag.Get("usage"),
		})
	}
	return c
}

func settingText(v reflect.Value) string {
	if list, ok := v.Interface().([]string); ok {
		return strings.Join(list, ", ")
	}
	return fmt.Sprint(v.Interface())
}
