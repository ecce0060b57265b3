package config

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// colour is an option type that implements encoding.TextUnmarshaler.
type colour struct{ name string }

func (c *colour) UnmarshalText(text []byte) error {
	switch name := string(text); name {
	case "red", "blue", "1.5", "red,blue":
		c.name = name
		return nil
	}
	return errors.New("no such colour")
}

func (c colour) String() string { return c.name }

type cluster struct {
	Join []string `flag:"join" usage:"member to join"`
}

type options struct {
	cluster
	TCPAddress    string        `flag:"tcp-address" usage:"<addr>:<port> to listen on"`
	NodeID        int64         `flag:"node-id" cfg:"id" usage:"unique part of message ids"`
	Port          uint16        `flag:"port" usage:"a port"`
	Rate          float64       `flag:"rate" usage:"a rate"`
	Lifetime      time.Duration `flag:"tombstone-lifetime" usage:"how long a tombstone hides a producer"`
	Verbose       bool          `flag:"verbose" usage:"log more\nthan usual"`
	Colour        colour        "flag:\"colour\" usage:\"a `tint`\""
	DryRun        bool          `flag:"dry-run" cfg:"-" usage:"change nothing"`
	Prefix        string        `flag:"log-prefix" usage:"prefix of each line"`
	AuthAddresses []string      `flag:"auth-http-address" usage:"address of an auth server"`
	HTTPAddress   string        `flag:"http-address" usage:"an address whose variable other programs also use"`

	Untagged string
	private  int
}

func defaults() options {
	return options{
		TCPAddress: "0.0.0.0:4160",
		Lifetime:   45 * time.Second,
		Colour:     colour{"red"},
		Untagged:   "kept",
		private:    7,
	}
}

type run struct {
	args []string
	env  map[string]string
	file string // content; none if empty
}

func (r run) load(t *testing.T, stderr io.Writer) (got options, warnings []string, path string, err error) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "x.cfg")
	args := r.args
	if r.file != "" {
		if err := os.WriteFile(path, []byte(r.file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append([]string{"--config=" + path}, args...)
	}
	env := func(name string) (string, bool) {
		v, ok := r.env[name]
		return v, ok
	}
	got = defaults()
	remarks, err := Load("nsqlookupd", &got, args, env, stderr)
	return got, remarks.Warnings, path, err
}

func TestLoad(t *testing.T) {
	tests := []struct {
		name string
		run  run
		want func(*options) // changes the defaults
	}{
		{"defaults", run{}, func(o *options) {}},
		{"flags", run{args: []string{
			"--tcp-address=:1", "-node-id", "2", "--port=3", "--rate=0.5", "-tombstone-lifetime=1m", "--verbose", "--colour=blue",
			"--dry-run", "--join=a,b", "--join=c"}},
			func(o *options) {
				*o = options{cluster{[]string{"a", "b", "c"}}, ":1", 2, 3, 0.5, time.Minute, true, colour{"blue"}, true, "", nil, "", "kept", 7}
			}},
		{"environment", run{env: map[string]string{
			"NSQLOOKUPD_TCP_ADDRESS": ":1", "NSQLOOKUPD_NODE_ID": "2", "NSQLOOKUPD_PORT": "3", "NSQLOOKUPD_RATE": "0.5",
			"NSQLOOKUPD_TOMBSTONE_LIFETIME": "1m", "NSQLOOKUPD_VERBOSE": "true", "NSQLOOKUPD_COLOUR": "blue",
			"NSQLOOKUPD_DRY_RUN": "1", "NSQLOOKUPD_JOIN": "a, b", "TCP_ADDRESS": "x", "NSQD_TCP_ADDRESS": "x"}},
			func(o *options) {
				*o = options{cluster{[]string{"a", "b"}}, ":1", 2, 3, 0.5, time.Minute, true, colour{"blue"}, true, "", nil, "", "kept", 7}
			}},
		{"file", run{file: `
			# a comment
			tcp_address = ":1"
			id = 2
			port = 3
			rate = 0.5
			tombstone_lifetime = "1m"
			verbose = true
			colour = "blue"
			join = ["a", "b"]`},
			func(o *options) {
				*o = options{cluster{[]string{"a", "b"}}, ":1", 2, 3, 0.5, time.Minute, true, colour{"blue"}, false, "", nil, "", "kept", 7}
			}},
		{"strings in the file", run{file: `
			id = "2"
			rate = "0.5"
			verbose = "true"
			join = "a,b"`},
			func(o *options) { o.NodeID, o.Rate, o.Verbose, o.Join = 2, 0.5, true, []string{"a", "b"} }},
		{"an integer for a number", run{file: `rate = 2`}, func(o *options) { o.Rate = 2 }},
		{"a number for a text option", run{file: `colour = 1.5`}, func(o *options) { o.Colour.name = "1.5" }},
		{"a list for a text option", run{file: `colour = ["red", "blue"]`}, func(o *options) { o.Colour.name = "red,blue" }},
		{"an empty list", run{file: `join = []`}, func(o *options) { o.Join = []string{} }},
		{"flag over environment over file", run{
			args: []string{"--tcp-address=flag"},
			env:  map[string]string{"NSQLOOKUPD_TCP_ADDRESS": "env", "NSQLOOKUPD_NODE_ID": "2"},
			file: "tcp_address = 'file'\nid = 3\nport = 4"},
			func(o *options) { o.TCPAddress, o.NodeID, o.Port = "flag", 2, 4 }},
		{"lists replace each other", run{
			args: []string{"--join=flag"},
			env:  map[string]string{"NSQLOOKUPD_JOIN": "env"},
			file: "join = ['file']"},
			func(o *options) { o.Join = []string{"flag"} }},
		{"a flag that sets zero", run{args: []string{"--tcp-address=", "--verbose=false"}, file: "tcp_address = 'file'\nverbose = true"},
			func(o *options) { o.TCPAddress = "" }},
		{"an empty variable is unset", run{env: map[string]string{"NSQLOOKUPD_TCP_ADDRESS": "", "NSQLOOKUPD_NODE_ID": ""}},
			func(o *options) {}},
		{"the VERSION variable is ignored", run{env: map[string]string{"NSQLOOKUPD_VERSION": "1.3.0"}}, func(o *options) {}},
		{"whitespace and quotes around values", run{
			args: []string{"--node-id= 2 ", "--join=a:1, b:2,"},
			env:  map[string]string{"NSQLOOKUPD_TCP_ADDRESS": "\":1\"\r", "NSQLOOKUPD_PORT": "3\r\n", "NSQLOOKUPD_RATE": "  "},
			file: "\ufeffverbose = ' true '\r\nhttp_address = \"\ufeffx \"\r\n"},
			func(o *options) {
				o.NodeID, o.Join, o.TCPAddress, o.Port, o.Verbose, o.HTTPAddress = 2, []string{"a:1", "b:2"}, ":1", 3, true, "x"
			}},
		{"significant spaces in the file", run{file: `log_prefix = "[x] "`}, func(o *options) { o.Prefix = "[x] " }},
		{"spaces in a variable", run{env: map[string]string{"NSQLOOKUPD_LOG_PREFIX": "[x] "}}, func(o *options) { o.Prefix = "[x] " }},
		{"spaces in quotes", run{env: map[string]string{"NSQLOOKUPD_LOG_PREFIX": `"[x] "`}}, func(o *options) { o.Prefix = "[x] " }},
		{"lists without elements", run{file: "join = ''\nauth_http_address = []"}, func(o *options) { o.Join, o.AuthAddresses = []string{}, []string{} }},
		{"milliseconds", run{file: "tombstone_lifetime = 1500"}, func(o *options) { o.Lifetime = 1500 * time.Millisecond }},
		{"milliseconds in text", run{file: `tombstone_lifetime = "1500"`}, func(o *options) { o.Lifetime = 1500 * time.Millisecond }},
		{"the file overrides NSQLOOKUPD_HTTP_ADDRESS", run{file: "http_address = 'file'", env: map[string]string{"NSQLOOKUPD_HTTP_ADDRESS": "env"}}, func(o *options) { o.HTTPAddress = "file" }},
		{"NSQLOOKUPD_HTTP_ADDRESS applies if the file has no key", run{env: map[string]string{"NSQLOOKUPD_HTTP_ADDRESS": "env"}}, func(o *options) { o.HTTPAddress = "env" }},
		{"an empty argument from an unset shell variable", run{args: []string{"--port=3", ""}}, func(o *options) { o.Port = 3 }},
		{"a variable named after the key", run{env: map[string]string{"NSQLOOKUPD_ID": "2"}}, func(o *options) { o.NodeID = 2 }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var stderr bytes.Buffer
			got, warnings, _, err := tt.run.load(t, &stderr)
			if err != nil || len(warnings) > 0 || stderr.Len() > 0 {
				t.Fatalf("error %v, warnings %q, stderr %q", err, warnings, stderr.String())
			}
			want := defaults()
			tt.want(&want)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("\n got %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestConfigFromEnvironment(t *testing.T) {
	path := filepath.Join(t.TempDir(), "x.cfg")
	if err := os.WriteFile(path, []byte("port = 5\nprot = 6\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run{env: map[string]string{"NSQLOOKUPD_CONFIG": path}}
	got, warnings, _, err := r.load(t, io.Discard)
	if err != nil || got.Port != 5 || len(warnings) != 1 {
		t.Errorf("port %d, warnings %q, error %v; want 5, one warning and no error", got.Port, warnings, err)
	}
	r.env["NSQLOOKUPD_STRICT_CONFIG"] = "true"
	if _, _, _, err := r.load(t, io.Discard); err == nil {
		t.Error("Load succeeded with NSQLOOKUPD_STRICT_CONFIG and an unknown key, want an error")
	}
}

// Flags after the first other argument are ignored with a warning. They are an error if they
// control access, or with --strict-config.
func TestFlagsThatWouldBeIgnored(t *testing.T) {
	for _, args := range [][]string{
		{"--verbose", "true", "--port=4"},
		{"--port=3", "–-port=4"},
		{"", "--port=4"},
	} {
		if got, warnings, _, err := (run{args: args}).load(t, io.Discard); err != nil || got.Port == 4 || len(warnings) != 1 {
			t.Errorf("%q: port %d, warnings %q, error %v; want the last flag ignored with one warning", args, got.Port, warnings, err)
		}
		for _, args := range [][]string{append([]string{"--strict-config"}, args...), append(args, "--auth-http-address=a:1")} {
			if _, _, _, err := (run{args: args}).load(t, io.Discard); !errors.Is(err, ErrUsage) {
				t.Errorf("%q: %v, want ErrUsage", args, err)
			}
		}
	}
	_, warnings, _, err := run{args: []string{"--port=3", "x"}}.load(t, io.Discard)
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], `["x"]`) {
		t.Errorf("positional argument: warnings %q, error %v; want one warning", warnings, err)
	}
}

// PATH stands for the path of the file.
func TestLoadErrors(t *testing.T) {
	tests := []struct {
		name string
		run  run
		want string
	}{
		{"integer", run{file: `tcp_address = 5`}, `key tcp_address in PATH: expected a string, found 5`},
		{"string for integer", run{file: `id = "x"`}, `key id in PATH: "x" is not an integer`},
		{"number for integer", run{file: `id = 1.5`}, `key id in PATH: expected an integer, found 1.5`},
		{"out of range", run{file: `port = 65536`}, `key port in PATH: 65536 is out of range`},
		{"negative", run{file: `port = -1`}, `key port in PATH: "-1" is not a positive integer`},
		{"integer for bool", run{args: []string{"--strict-config"}, file: `verbose = 0`}, `key verbose in PATH: expected true or false, found 0`},
		{"number for duration", run{file: `tombstone_lifetime = 1.5`}, `key tombstone_lifetime in PATH: expected a duration such as "60s", found 1.5`},
		{"bad duration", run{file: `tombstone_lifetime = "5 s"`}, `key tombstone_lifetime in PATH: "5 s" is not a duration such as 60s, 24h or 7d`},
		{"overflowing duration", run{file: `tombstone_lifetime = 9223372036854775807`}, `key tombstone_lifetime in PATH: "9223372036854775807" is not a duration such as 60s, 24h or 7d`},
		{"blank value for a security list", run{file: `auth_http_address = " , "`}, `key auth_http_address in PATH: the value is empty`},
		{"bool for list", run{file: `join = true`}, `key join in PATH: expected a list of strings, found true`},
		{"list of integers", run{file: `join = ["a", 5]`}, `key join in PATH: 5 in the list is not a string`},
		{"list for string", run{file: `tcp_address = ["a"]`}, `key tcp_address in PATH: expected a string, found a list`},
		{"table", run{file: "[tcp_address]\na = 1"}, `key tcp_address in PATH: expected a string, found a table`},
		{"date", run{file: `tcp_address = 2020-01-01`}, `key tcp_address in PATH: expected a string, found a date or time`},
		{"text", run{file: `colour = "green"`}, `key colour in PATH: no such colour`},
		{"syntax", run{file: `tcp_address = `}, `failed to load config file PATH - toml: line 1`},
		{"missing file", run{args: []string{"--config=/nonexistent/x.cfg"}}, `failed to load config file /nonexistent/x.cfg - open /nonexistent/x.cfg: no such file or directory`},
		{"variable", run{env: map[string]string{"NSQLOOKUPD_VERBOSE": "maybe"}}, `environment variable NSQLOOKUPD_VERBOSE: "maybe" is not true or false`},
		{"number in variable", run{env: map[string]string{"NSQLOOKUPD_RATE": "x"}}, `environment variable NSQLOOKUPD_RATE: "x" is not a number`},
		{"strict", run{args: []string{"--strict-config"}, file: "tcp_adress = 'x'\nzzz = 1"},
			`unknown key "tcp_adress" in PATH; did you mean tcp_address?; unknown key "zzz" in PATH`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, _, path, err := tt.run.load(t, io.Discard)
			if err == nil {
				t.Fatal("Load succeeded, want an error")
			}
			if got := strings.ReplaceAll(err.Error(), path, "PATH"); !strings.HasPrefix(got, tt.want) || errors.Is(err, ErrUsage) {
				t.Errorf("\n got %s\nwant %s", got, tt.want)
			}
		})
	}
}

func TestUnknownKeys(t *testing.T) {
	tests := []struct{ key, want string }{
		{"tcp_adress", "; did you mean tcp_address?"},
		{"tcp-address", "; did you mean tcp_address?"},
		{"TCP_address", "; did you mean tcp_address?"},
		{"node_id", "; did you mean id?"},
		{"tombstone_lifetimes", "; did you mean tombstone_lifetime?"},
		{"dry_run", ""}, // flag only
		{"config", ""},
		{"completely_different", ""},
		{"zz", ""},
	}
	for _, tt := range tests {
		got, warnings, path, err := run{file: tt.key + " = 1\nport = 9"}.load(t, io.Discard)
		want := `unknown key "` + tt.key + `" in ` + path + tt.want
		if err != nil || len(warnings) != 1 || warnings[0] != want {
			t.Errorf("%s: got %q, %v; want %q", tt.key, warnings, err, want)
		}
		if got.Port != 9 {
			t.Errorf("%s: the known key was not read", tt.key)
		}
	}
}

var usage = helpOf["nsqlookupd"].Description + `

Example:
  ` + strings.ReplaceAll(helpOf["nsqlookupd"].Example, "\n", "\n  ") + `

Usage of nsqlookupd:
  --auth-http-address string (may be given several times)
        address of an auth server
  --colour tint
        a tint (default red)
  --config string
        path to a TOML configuration file
  --dry-run
        change nothing
  --http-address string
        an address whose variable other programs also use
  --join string (may be given several times)
        member to join
  --log-prefix string
        prefix of each line
  --node-id int
        unique part of message ids
  --port int
        a port
  --rate float
        a rate
  --strict-config
        treat configuration file warnings (such as unknown keys) and ignored flags as errors
  --strict-env
        treat mistakes in environment variables (unknown names, comments or further assignments in a value, values that a flag overrides) as errors
  --tcp-address string
        <addr>:<port> to listen on (default "0.0.0.0:4160")
  --tombstone-lifetime duration
        how long a tombstone hides a producer (default 45s)
  --verbose
        log more
        than usual
  --version
        print the version and exit
`

// helpHint ends every usage error.
const helpHint = " (nsqlookupd --help lists all flags)\n"

func TestUsage(t *testing.T) {
	tests := []struct {
		name   string
		args   []string
		err    error
		stderr string
	}{
		{"help", []string{"-h"}, flag.ErrHelp, usage},
		{"unknown flag", []string{"--prot=1"}, ErrUsage, "flag provided but not defined: -prot; did you mean --port?" + helpHint},
		{"another style", []string{"--TCP_address=1"}, ErrUsage, "flag provided but not defined: -TCP_address; did you mean --tcp-address?" + helpHint},
		{"bad value", []string{"--port=x"}, ErrUsage, "invalid value \"x\" for flag -port: \"x\" is not a positive integer" + helpHint},
		{"bad bool", []string{"--verbose=x"}, ErrUsage, "invalid boolean value \"x\" for -verbose: \"x\" is not true or false" + helpHint},
		{"no value", []string{"--port"}, ErrUsage, "flag needs an argument: -port" + helpHint},
		{"version", []string{"--version", "--config=/nonexistent"}, ErrVersion, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var stderr bytes.Buffer
			_, _, _, err := run{args: tt.args, file: "this is not read"}.load(t, &stderr)
			if !errors.Is(err, tt.err) {
				t.Errorf("got error %v, want %v", err, tt.err)
			}
			if stderr.String() != tt.stderr {
				t.Errorf("got stderr\n%s\nwant\n%s", stderr.String(), tt.stderr)
			}
		})
	}
}

func TestUnsupportedTypePanics(t *testing.T) {
	defer func() {
		if v := recover(); v == nil || !strings.Contains(v.(string), "option hosts") {
			t.Errorf("panic %v, want one about option hosts", v)
		}
	}()
	var opts struct {
		Hosts map[string]string `flag:"hosts"`
	}
	Load("x", &opts, nil, os.LookupEnv, io.Discard)
}

// demand is a boolean option with a third value. Its flag may be given without a value.
type demand string

func (d *demand) UnmarshalText(text []byte) error {
	*d = demand(text)
	switch *d {
	case "true", "false", "partly":
		return nil
	}
	return errors.New("not true, false or partly")
}

func (d demand) IsBoolFlag() bool { return true }

// shares is a list type that implements encoding.TextUnmarshaler.
type shares []string

func (s *shares) UnmarshalText(text []byte) error {
	*s = strings.Split(string(text), ",")
	return nil
}

func TestTextTypesThatAreBoolsOrLists(t *testing.T) {
	type options struct {
		Demand demand `flag:"demand" usage:"how much"`
		Shares shares `flag:"share" usage:"a share"`
		After  string `flag:"after" usage:"a later flag"`
	}
	tests := []struct {
		name string
		args []string
		file string
		want options
		err  string
	}{
		{"no value", []string{"--demand", "--after=x"}, "", options{"true", shares{"9"}, "x"}, ""},
		{"a value", []string{"--demand=partly"}, "", options{"partly", shares{"9"}, ""}, ""},
		{"false", []string{"--demand=false"}, "", options{"false", shares{"9"}, ""}, ""},
		{"wrong value", []string{"--demand=x"}, "", options{}, "partly"},
		{"bool in a file", nil, `demand = true`, options{"true", shares{"9"}, ""}, ""},
		{"text in a file", nil, `demand = "partly"`, options{"partly", shares{"9"}, ""}, ""},
		{"wrong text in a file", nil, `demand = "x"`, options{}, "partly"},
		{"one list", []string{"--share=1,2"}, "", options{"", shares{"1", "2"}, ""}, ""},
		{"lists", []string{"--share=1,2", "--share=3"}, "", options{"", shares{"1", "2", "3"}, ""}, ""},
		{"array in a file", nil, `share = [1, "2"]`, options{"", shares{"1", "2"}, ""}, ""},
		{"flags over file", []string{"--share=3"}, `share = [1, "2"]`, options{"", shares{"3"}, ""}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			args := tt.args
			if tt.file != "" {
				path := filepath.Join(t.TempDir(), "x.cfg")
				if err := os.WriteFile(path, []byte(tt.file), 0o600); err != nil {
					t.Fatal(err)
				}
				args = append([]string{"--config=" + path}, args...)
			}
			got := options{Shares: shares{"9"}}
			_, err := Load("x", &got, args, func(string) (string, bool) { return "", false }, io.Discard)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("got %v, want %q in it", err, tt.err)
				}
				return
			}
			if err != nil || !reflect.DeepEqual(got, tt.want) {
				t.Errorf("got %+v, %v, want %+v", got, err, tt.want)
			}
		})
	}
}

// Notes report which environment variables were applied or overridden.
func TestNotesReportEnvironmentVariables(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.cfg")
	if err := os.WriteFile(file, []byte("http_address = 'file'"), 0o600); err != nil {
		t.Fatal(err)
	}
	variables := map[string]string{"NSQLOOKUPD_JOIN": "a, b", "NSQLOOKUPD_HTTP_ADDRESS": "env", "NSQLOOKUPD_PORT": "3", "NSQLOOKUPD_RATE": ""}
	env := func(name string) (string, bool) { v, ok := variables[name]; return v, ok }
	got := defaults()
	remarks, err := Load("nsqlookupd", &got, []string{"--config=" + file, "--port=4"}, env, io.Discard)
	want := []string{"--join is a,b, from environment variable NSQLOOKUPD_JOIN", "ignoring environment variable NSQLOOKUPD_PORT because the flag --port is set", "ignoring environment variable NSQLOOKUPD_HTTP_ADDRESS because the configuration file sets http_address"}
	if err != nil || !slices.Equal(remarks.Notes, want) {
		t.Errorf("got %q, %v; want %q", remarks.Notes, err, want)
	}
}

// A secret never appears in the output, whether it is given correctly or not.
func TestOutputOmitsSecrets(t *testing.T) {
	const secret = "4711"
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "x.cfg")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--config=" + path
	}
	for _, tt := range []struct {
		args []string
		env  string
		want string // part of the output; "" if the secret is given correctly
	}{
		{nil, secret, "--lookupd-token is ***, from environment variable X_LOOKUPD_TOKEN"},
		{[]string{"--lookupd-token=" + secret}, "", ""},
		{[]string{"--lookupd-token=", secret}, "", `ignored: ["***"]`},
		{[]string{"--lookupd-token=", secret, "--tls-required"}, "", `"***" is not a flag`},
		{[]string{file("lookupd_token = '" + secret + "'")}, "", ""},
		{[]string{file("lookupd_token = " + secret)}, "", "expected a string, found ***"},
		{[]string{file("lookupd_token = x" + secret)}, "", `(last key "lookupd_token"): a secret must be a quoted string, and its key must appear only once`},
		{[]string{file("lookupd_token = 0" + secret)}, "", `(last key "lookupd_token"): a secret must be a quoted string, and its key must appear only once`},
	} {
		var opts struct {
			Token string `flag:"lookupd-token"`
		}
		var output strings.Builder
		env := func(name string) (string, bool) {
			value, ok := map[string]string{"X_LOOKUPD_TOKEN": tt.env}[name]
			return value, ok
		}
		remarks, err := Load("x", &opts, tt.args, env, &output)
		fmt.Fprint(&output, remarks, err)
		if strings.Contains(output.String(), secret) || !strings.Contains(output.String(), tt.want) {
			t.Errorf("%q, %q: %s, want %q", tt.args, tt.env, &output, tt.want)
		}
		if tt.want == "" && opts.Token != secret {
			t.Errorf("%q: token %q, want %q", tt.args, opts.Token, secret)
		}
	}
}

func TestMisspelledSecurityKeysAreErrors(t *testing.T) {
	type secured struct {
		AuthFile string `flag:"auth-file"`
		Required bool   `flag:"tls-required"`
		Prefix   string `flag:"log-prefix"`
	}
	for text, want := range map[string]string{
		`auth-file = "f"`:                      "auth_file",
		`AUTH_FILE = "f"`:                      "auth_file",
		`authfile = "f"`:                       "auth_file",
		"[nsqlookupd]\nauth_file = \"f\"":      "auth_file",
		"[tls]\nrequired = true":               "tls_required",
		"tls_requierd = true":                  "tls_required",
		"tls_requierd = false":                 "",
		"auth_file = \"f\"\nauth-file = \"f\"": "",
		`log-prefix = "p"`:                     "",
		`tls_min_version = "tls1.2"`:           "", // another daemon's key
	} {
		file := filepath.Join(t.TempDir(), "x.cfg")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		remarks, err := Load("app", &secured{}, []string{"--config", file}, func(string) (string, bool) { return "", false }, io.Discard)
		if (want == "" && (err != nil || len(remarks.Warnings) != 1)) || (want != "" && (err == nil || !strings.Contains(err.Error(), "security setting "+want))) {
			t.Errorf("%q: %v, warnings %q; want an error about %q", text, err, remarks.Warnings, want)
		}
	}
}
