package clusterinfo

import (
	"testing"

	"nsqraft/internal/api/policy"
)

func TestNSQDThatLacksAnySettingIsNotEnforcing(t *testing.T) {
	selector := policy.Selector{Topic: "t"}
	older := &policy.Document{Revision: 7, Policies: []policy.Policy{{Selector: selector, Exempt: true}}}
	for _, s := range policy.Settings {
		p := policy.Policy{Selector: selector}
		if err := s.Parse(&p, s.Example); err != nil {
			t.Fatal(err)
		}
		registry := &policy.Document{Revision: 7, Policies: []policy.Policy{p}}

		if got := EnforcementOf(registry, "a", registry, nil); got.State != Enforcing {
			t.Errorf("an nsqd with %s: %+v", s.Name, got)
		}
		if got := EnforcementOf(registry, "a", older, nil); !p.Exempt && got.State != Unsupported {
			t.Errorf("an nsqd without %s: %+v", s.Name, got)
		}
	}
}
