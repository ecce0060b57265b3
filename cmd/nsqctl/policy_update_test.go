package main

import (
	"testing"

	"nsqraft/internal/api/policy"
)

func TestPolicyUpdateChangesOneSettingAndKeepsTheOthers(t *testing.T) {
	t.Parallel()
	full := policy.Policy{Selector: policy.Selector{Topic: "t"}}
	for _, s := range policy.Settings {
		if err := s.Parse(&full, s.Example); err != nil {
			t.Fatal(err)
		}
	}
	full.Exempt = false

	for _, s := range policy.Settings {
		if !s.IsSet(&full) {
			continue
		}
		without := full
		s.Unset(&without)

		cmd := newPolicyUpdateCommand(new(program))
		if err := cmd.ParseFlags([]string{"--" + s.Name + "=" + s.Example}); err != nil {
			t.Fatal(err)
		}
		given, err := givenPolicy(cmd, "t", "")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := updatedPolicy(without, given, nil); err != nil || got != full {
			t.Errorf("--%s yields %s, %v", s.Name, policy.Flags(&got), err)
		}

		got, err := updatedPolicy(full, policy.Policy{Selector: full.Selector}, []string{s.Name})
		if got != without || (err == nil) != (without.Validate() == nil) {
			t.Errorf("--unset=%s yields %s, %v", s.Name, policy.Flags(&got), err)
		}
	}
}
