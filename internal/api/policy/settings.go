package policy

import (
	"slices"
	"strings"
)

// A Setting describes one field of Policy for the programs that parse or display it.
type Setting struct {
	Name    string   // of nsqctl's flag, and in all messages
	Help    string   // of nsqctl's flag; the word in backquotes names the value
	Label   string   // in nsqadmin's form
	Group   *Group   // one of Groups, or nil for a Switch
	Example string   // a text that Parse accepts
	Default string   // the value that applies if no policy has the setting; empty if that disables it
	Choices []Choice // all values of a setting of kind OneOf

	modifier bool // it has no effect without another setting
	value    value
}

// A Choice is one value of a setting, with its label in nsqadmin's form.
type Choice struct{ Value, Label string }

// A Group is a section of nsqadmin's form.
type Group struct{ Title, Help string }

var (
	sizeLimit   = &Group{"Size limit", "The limits count ready and deferred messages, per channel on each nsqd."}
	deadLetters = &Group{"Dead letters and expiry", "A message moves to the dead-letter topic when its last attempt fails or it expires. " +
		"Without that topic, expired messages are discarded."}
	idleChannels = &Group{"Idle channels", "A channel that has had no consumer on any nsqd for this long is deleted with its messages."}
	healthChecks = &Group{"Health checks", "A channel is degraded if a message has been due for longer, " +
		"or if a larger share is dead-lettered, expired or dropped. " +
		"An empty field inherits its limit. A policy with only these limits overrides no other setting."}
)

// Groups lists the groups in the order of nsqadmin's form. Callers must not modify it.
var Groups = []*Group{sizeLimit, deadLetters, idleChannels, healthChecks}

// Settings has one row for each setting of Policy, in the order of display. Callers must not modify it.
var Settings = []*Setting{
	{
		Name: "max-attempts", Label: "Max attempts", Group: deadLetters, Example: "5",
		Help:  "move a message to the dead-letter topic after this `number` of failed deliveries",
		value: count(func(p *Policy) *int { return &p.MaxAttempts }, between1And(MaxAttempts)),
	},
	{
		Name: "dead-letter-topic", Label: "Dead-letter topic", Group: deadLetters, Example: "orders.dead", modifier: true,
		Help:  "`topic` that receives the messages that reach --max-attempts or --max-age",
		value: topicName(func(p *Policy) *string { return &p.DeadLetterTopic }),
	},
	{
		Name: "max-depth", Label: "Max depth", Group: sizeLimit, Example: "100000",
		Help:  "maximum `number` of ready and deferred messages",
		value: count(func(p *Policy) *int64 { return &p.MaxDepth }, positive),
	},
	{
		Name: "max-bytes", Label: "Max bytes", Group: sizeLimit, Example: "10GiB",
		Help:  "maximum `size` of the ready and deferred messages, such as 10GiB or 500MB",
		value: size(func(p *Policy) *int64 { return &p.MaxBytes }),
	},
	{
		Name: "overflow", Label: "Overflow", Group: sizeLimit, Example: string(DropOldest), Default: string(Reject), modifier: true,
		Help:    "`action` at a size limit: reject (the default) or drop-oldest",
		Choices: []Choice{{string(Reject), "reject publishes"}, {string(DropOldest), "drop the oldest messages"}},
		value:   oneOf(func(p *Policy) *Overflow { return &p.Overflow }),
	},
	{
		Name: "max-age", Label: "Max age", Group: deadLetters, Example: "24h",
		Help:  "expire messages this `duration` after their publish, such as 90s, 24h or 7d",
		value: duration(func(p *Policy) *Duration { return &p.MaxAge }),
	},
	{
		Name: "max-idle", Label: "Max idle", Group: idleChannels, Example: "7d",
		Help:  "delete a channel with its messages after this `duration` without a consumer on any nsqd, such as 7d",
		value: duration(func(p *Policy) *Duration { return &p.MaxIdle }),
	},
	{
		Name: "exempt", Example: On,
		Label: "Exempt these queues from less specific policies, without any settings other than health checks",
		Help:  "set no limits, and exclude the queues from less specific policies",
		value: onOff(func(p *Policy) *bool { return &p.Exempt }),
	},
	{
		Name: "delay-limit", Label: "Delay limit", Group: healthChecks, Example: "6h", Default: "1h",
		Help:  "report a channel whose oldest unfinished message has been due for this `duration` (default 1h)",
		value: duration(func(p *Policy) *Duration { return &p.DelayLimit }),
	},
	{
		Name: "loss-limit", Label: "Loss limit in percent", Group: healthChecks, Example: "50", Default: "10",
		Help: "report a channel if more than this `percentage` of its messages is dead-lettered, expired or dropped (default 10); " +
			"0 reports any loss, and 100 accepts any",
		value: lossPercentage(func(p *Policy) *int { return &p.LossLimit }),
	},
}

// SettingNamed returns the row of Settings with the given name, or nil.
func SettingNamed(name string) *Setting {
	if i := slices.IndexFunc(Settings, func(s *Setting) bool { return s.Name == name }); i >= 0 {
		return Settings[i]
	}
	return nil
}

// Key returns the setting's name in JSON and in nsqadmin's form.
func (s *Setting) Key() string { return strings.ReplaceAll(s.Name, "-", "_") }

// Kind returns the kind of the setting's values.
func (s *Setting) Kind() Kind { return s.value.kind }

// IsLimit reports whether the setting is a limit that does not exist unless it is set.
func (s *Setting) IsLimit() bool {
	return s.Default == "" && (s.Kind() == Number || s.Kind() == Quantity)
}

// IsHealthLimit reports whether the setting is one of those that Set.HealthLimits returns.
func (s *Setting) IsHealthLimit() bool { return s.Group == healthChecks }

// Values returns the values of s.Choices.
func (s *Setting) Values() (values []string) {
	for _, c := range s.Choices {
		values = append(values, c.Value)
	}
	return values
}

// IsSet reports whether p has the setting.
func (s *Setting) IsSet(p *Policy) bool { return s.value.isSet(p) }

// Copy gives dst the value that the setting has in src.
func (s *Setting) Copy(dst, src *Policy) { s.value.copy(dst, src) }

// Unset removes the setting from p.
func (s *Setting) Unset(p *Policy) { s.Copy(p, new(Policy)) }

// Parse stores the value of text in p, ignoring white space around it. It refuses an empty text and a limit of
// zero, because p would silently lack the setting. Policy.Validate checks the rest of the range. After an
// error, whose text begins with s.Name, p is unchanged.
func (s *Setting) Parse(p *Policy, text string) error {
	text = strings.TrimSpace(text)
	if text == "" {
		return s.errorf("is empty")
	}
	return s.value.parse(s, p, text)
}

// Format returns the text from which Parse restores the setting of p exactly, or "" if p lacks it.
func (s *Setting) Format(p *Policy) string {
	if !s.IsSet(p) {
		return ""
	}
	return s.value.format(p)
}

// Flags returns the settings of p as the flags of nsqctl policy set, separated by spaces.
func Flags(p *Policy) string {
	return describe(p, "--", func(s *Setting) string { return s.Format(p) })
}

// AuditText returns the settings of p for nsqlookupd's audit log. Unlike Flags, it has no dashes before the
// names, and its sizes are in bytes.
func AuditText(p *Policy) string {
	return describe(p, "", func(s *Setting) string { return s.value.audit(p) })
}

func describe(p *Policy, prefix string, format func(*Setting) string) string {
	var words []string
	for _, s := range Settings {
		switch {
		case !s.IsSet(p):
		case s.Kind() == Switch:
			words = append(words, prefix+s.Name)
		default:
			words = append(words, prefix+s.Name+"="+format(s))
		}
	}
	return strings.Join(words, " ")
}

// settingNames lists the names of the settings that match, as in "a, b and c". At least two must match.
func settingNames(match func(*Setting) bool) string {
	var names []string
	for _, s := range Settings {
		if match(s) {
			names = append(names, s.Name)
		}
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
