package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/units"
)

// A Kind tells a program which flag, completion or form control suits a setting.
type Kind string

const (
	Number    Kind = "number"   // a whole number
	Quantity  Kind = "quantity" // a number with a unit
	TopicName Kind = "topic"    // the name of a topic
	OneOf     Kind = "one-of"   // one of Setting.Choices
	Switch    Kind = "switch"   // on or off
)

// On is the text of a Switch that is set.
const On = "1"

// A syntax converts values of type T to and from text, and checks the range of those that are not zero.
type syntax[T comparable] struct {
	kind   Kind
	parse  func(s *Setting, text string) (T, error)
	format func(T) string
	audit  func(T) string // nil if the audit log uses format
	check  func(*Setting, T) error
}

// A value is a syntax applied to one field of Policy. It hides the field's type.
type value struct {
	kind   Kind
	isSet  func(*Policy) bool
	copy   func(dst, src *Policy)
	parse  func(s *Setting, p *Policy, text string) error
	format func(*Policy) string
	audit  func(*Policy) string
	check  func(*Setting, *Policy) error
}

func bind[T comparable](field func(*Policy) *T, x syntax[T]) value {
	if x.audit == nil {
		x.audit = x.format
	}

	var zero T
	return value{
		kind:  x.kind,
		isSet: func(p *Policy) bool { return *field(p) != zero },
		copy:  func(dst, src *Policy) { *field(dst) = *field(src) },
		parse: func(s *Setting, p *Policy, text string) error {
			v, err := x.parse(s, text)
			if err == nil {
				*field(p) = v
			}
			return err
		},
		format: func(p *Policy) string { return x.format(*field(p)) },
		audit:  func(p *Policy) string { return x.audit(*field(p)) },
		check:  func(s *Setting, p *Policy) error { return x.check(s, *field(p)) },
	}
}

func (s *Setting) errorf(format string, args ...any) error {
	return errors.New(s.Name + " " + fmt.Sprintf(format, args...))
}

func count[T int | int64](field func(*Policy) *T, check func(*Setting, T) error) value {
	return bind(field, syntax[T]{
		kind: Number,
		parse: func(s *Setting, text string) (T, error) {
			n, err := units.ParseCount(text)
			switch {
			case errors.Is(err, strconv.ErrRange) || int64(T(n)) != n:
				return 0, s.errorf("%s is out of range", text)
			case err != nil:
				return 0, s.errorf("must be a positive whole number, not %q", text)
			case n < 1:
				return 0, s.errorf("must be at least 1, not %d", n)
			}
			return T(n), nil
		},
		format: decimal[T],
		check:  check,
	})
}

func decimal[T int | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

func positive(s *Setting, n int64) error {
	if n < 1 {
		return s.errorf("must be positive, not %d", n)
	}
	return nil
}

func between1And(limit int) func(*Setting, int) error {
	return func(s *Setting, n int) error {
		if n < 1 || n > limit {
			return s.errorf("must be between 1 and %d, not %d", limit, n)
		}
		return nil
	}
}

func size(field func(*Policy) *int64) value {
	return bind(field, syntax[int64]{
		kind: Quantity,
		parse: func(s *Setting, text string) (int64, error) {
			n, err := units.ParseSize(text)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", s.Name, err)
			}
			return n, nil
		},
		format: units.ExactSize,
		audit:  decimal[int64],
		check:  positive,
	})
}

func duration(field func(*Policy) *Duration) value {
	return bind(field, syntax[Duration]{
		kind: Quantity,
		parse: func(s *Setting, text string) (Duration, error) {
			d, err := units.ParseDuration(text)
			switch {
			case err != nil:
				return 0, fmt.Errorf("%s: %w", s.Name, err)
			case d <= 0:
				return 0, s.errorf("must be a positive duration such as %s, not %q", s.Example, text)
			}
			return Duration(d), nil
		},
		format: Duration.String,
		check: func(s *Setting, d Duration) error {
			if d < Duration(MinAge) || d > Duration(MaxAge) {
				return s.errorf("must be between 1s and 100 years, not %s", d)
			}
			return nil
		},
	})
}

func lossPercentage(field func(*Policy) *int) value {
	return bind(field, syntax[int]{
		kind: Number,
		parse: func(s *Setting, text string) (int, error) {
			percent, err := units.ParsePercent(text)
			if err != nil {
				return 0, s.errorf("must be a whole percentage between 0 and 100, not %q", text)
			}
			return cmp.Or(percent, NoLoss), nil
		},
		format: func(limit int) string { return strconv.Itoa(LossPercent(limit)) },
		check: func(s *Setting, limit int) error {
			if limit < NoLoss || limit > 100 {
				return s.errorf("must be between 1 and 100 percent, or -1 to report any loss, not %d", limit)
			}
			return nil
		},
	})
}

func topicName(field func(*Policy) *string) value {
	return word(field, TopicName, func(s *Setting, name string) error {
		switch {
		case !wire.ValidTopic(name):
			return s.errorf("%q is not a topic; %s", name, nameRule)
		case wire.Ephemeral(name):
			return s.errorf("%q is ephemeral and would lose messages", name)
		}
		return nil
	})
}

func oneOf[T ~string](field func(*Policy) *T) value {
	return word(field, OneOf, func(s *Setting, choice T) error {
		if values := s.Values(); !slices.Contains(values, string(choice)) {
			return s.errorf("must be %s, not %q", strings.Join(values, " or "), choice)
		}
		return nil
	})
}

// word returns a value that is stored as it is written.
func word[T ~string](field func(*Policy) *T, kind Kind, check func(*Setting, T) error) value {
	return bind(field, syntax[T]{
		kind:   kind,
		parse:  func(_ *Setting, text string) (T, error) { return T(text), nil },
		format: func(v T) string { return string(v) },
		check:  check,
	})
}

func onOff(field func(*Policy) *bool) value {
	return bind(field, syntax[bool]{
		kind: Switch,
		parse: func(s *Setting, text string) (bool, error) {
			on, err := strconv.ParseBool(text)
			if err != nil {
				return false, s.errorf("must be true or false, not %q", text)
			}
			return on, nil
		},
		format: func(bool) string { return On },
		check:  func(*Setting, bool) error { return nil },
	})
}
