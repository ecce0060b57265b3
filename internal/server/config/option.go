package config

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"sort"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/units"
)

// An option is one field of the struct. It implements flag.Value.
type option struct {
	flag   string
	env    string
	keyEnv string // like env, but derived from key
	key    string // in the file; "-" for none
	usage  string
	field  reflect.Value

	rules

	// The value from the command line; the zero Value if the flag was not given.
	flagged reflect.Value
	source  Source // origin of the value in field, ignoring flags

	// The values as the user wrote them, for unitWarning.
	flagText, fileText string
}

var (
	durationType = reflect.TypeFor[time.Duration]()
	listType     = reflect.TypeFor[[]string]()
	textType     = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// optionsOf returns the options of the struct v, in field order.
func optionsOf(app string, v reflect.Value) []*option {
	var options []*option
	for i := range v.NumField() {
		sf, field := v.Type().Field(i), v.Field(i)
		name, ok := sf.Tag.Lookup("flag")
		if !ok {
			if sf.Anonymous && field.Kind() == reflect.Struct {
				options = append(options, optionsOf(app, field)...)
			}
			continue
		}
		if !supported(field.Type()) {
			panic(fmt.Sprintf("config: option %s cannot be of type %s", name, field.Type()))
		}
		key := sf.Tag.Get("cfg")
		if key == "" {
			key = strings.ReplaceAll(name, "-", "_")
		}
		o := &option{
			flag:   name,
			env:    strings.ToUpper(strings.ReplaceAll(app+"_"+name, "-", "_")),
			keyEnv: strings.ToUpper(strings.ReplaceAll(app+"_"+key, "-", "_")),
			key:    key,
			usage:  sf.Tag.Get("usage"),
			field:  field,

			source: FromDefault,
			rules:  rulesOf[name],
		}
		if field.Type() == durationType && o.typical == 0 {
			o.typical = time.Duration(field.Int())
		}
		options = append(options, o)
	}
	return options
}

func isText(t reflect.Type) bool { return reflect.PointerTo(t).Implements(textType) }

func supported(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.String, reflect.Bool, reflect.Float64,
		reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return true
	}
	return isText(t) || t == listType
}

// String returns the current value as a user would write it.
func (o *option) String() string {
	if o.field.Type() == listType {
		return strings.Join(o.field.Interface().([]string), ",")
	}
	if s, ok := o.field.Addr().Interface().(fmt.Stringer); ok {
		return s.String()
	}
	return fmt.Sprint(o.field.Interface())
}

// Set records a value given by a flag. A list grows with each call.
func (o *option) Set(text string) error {
	v := reflect.New(o.field.Type()).Elem()
	if err := o.parse(v, text); err != nil {
		return err
	}
	if v.Kind() == reflect.Slice && o.flagged.IsValid() {
		v = reflect.AppendSlice(o.flagged, v)
	}
	if o.repeats && holdsAddresses(o.flagged) && holdsAddresses(v) {
		v.SetString(o.flagged.String() + "," + v.String())
	}
	sortList(v)
	o.flagged, o.flagText = v, text
	return nil
}

// holdsAddresses reports whether v is a string of addresses, rather than unset, empty or a keyword.
func holdsAddresses(v reflect.Value) bool {
	return v.Kind() == reflect.String && strings.Contains(v.String(), ":")
}

// sortList sorts v if it implements sort.Interface. It is applied to flags and variables.
// A file keeps its order, as in upstream NSQ.
func sortList(v reflect.Value) {
	if list, ok := v.Interface().(sort.Interface); ok {
		sort.Sort(list)
	}
}

// setText sets v, which has the field's type, to the option's complete value.
func (o *option) setText(v reflect.Value, text string) error {
	if err := o.parse(v, text); err != nil {
		return err
	}
	return o.checkFilled(v)
}

// parse sets v, which has the field's type, to the value that text represents.
func (o *option) parse(v reflect.Value, text string) error {
	if !o.verbatim {
		text = typed.Trim(text)
	}
	if v.Type() == listType {
		v.Set(reflect.ValueOf(o.elements(text)))
		return nil
	}
	text, err := o.withoutUnit(text)
	if err != nil {
		return err
	}
	return setText(v, text)
}

// withoutUnit converts a size or a percentage to an integer. It returns other values unchanged.
func (o *option) withoutUnit(text string) (string, error) {
	switch {
	case o.size:
		bytes, err := units.ParseSizeOption(text)
		return strconv.FormatInt(bytes, 10), err
	case o.percent && strings.HasSuffix(text, "%"):
		percent, err := units.ParsePercent(text)
		return strconv.Itoa(percent), err
	}
	return text, nil
}

// elements returns the list elements in text.
func (o *option) elements(text string) []string {
	if o.split != nil {
		return o.split(text)
	}
	return typed.List(text)
}

// checkFilled returns an error if the option has the rule filled and its complete value v is
// set but empty.
func (o *option) checkFilled(v reflect.Value) error {
	if o.filled && v.IsValid() && v.Len() == 0 {
		return errors.New("the value is empty, which would disable access control; set a value or remove the option")
	}
	return nil
}

// IsBoolFlag tells the flag package whether the flag may be given without a value.
func (o *option) IsBoolFlag() bool { return boolean(o.field) }

// boolean reports whether the option field v accepts true and false. A type other than bool
// may accept further values.
func boolean(v reflect.Value) bool {
	if isText(v.Type()) {
		b, ok := v.Addr().Interface().(interface{ IsBoolFlag() bool })
		return ok && b.IsBoolFlag()
	}
	return v.Kind() == reflect.Bool
}

// quoted reports whether the help prints the default in quotes.
func (o *option) quoted() bool {
	return o.field.Kind() == reflect.String || o.field.Type() == listType
}

// valueName returns the placeholder for the value in the help.
func (o *option) valueName() string {
	switch t := o.field.Type(); {
	case o.size:
		return "size"
	case isText(t):
		return "value"
	case t == durationType:
		return "duration"
	case t == listType:
		return "string (may be given several times)"
	case t.Kind() == reflect.String:
		return "string"
	case t.Kind() == reflect.Float64:
		return "float"
	default:
		return "int"
	}
}

// setText parses text into the option field v.
func setText(v reflect.Value, text string) error {
	if isText(v.Type()) {
		return v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text))
	}
	switch {
	case v.Type() == durationType:
		if d, ok := bareDuration(text); ok {
			v.SetInt(int64(d))
			return nil
		}
		d, err := units.ParseDuration(text)
		if err != nil {
			return err
		}
		v.SetInt(int64(d))
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool:
		b, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%q is not true or false", text)
		}
		v.SetBool(b)
	case v.Kind() == reflect.Float64:
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return numberError(text, "a number", err)
		}
		v.SetFloat(f)
	case v.CanInt():
		n, err := strconv.ParseInt(text, 0, v.Type().Bits())
		if err != nil {
			return numberError(text, "an integer", err)
		}
		v.SetInt(n)
	default:
		n, err := strconv.ParseUint(text, 0, v.Type().Bits())
		if err != nil {
			return numberError(text, "a positive integer", err)
		}
		v.SetUint(n)
	}
	return nil
}

func numberError(text, want string, err error) error {
	if errors.Is(err, strconv.ErrRange) {
		return fmt.Errorf("%s is out of range", text)
	}
	return fmt.Errorf("%q is not %s", text, want)
}
