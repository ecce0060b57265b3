package shipped

import (
	"fmt"
	"slices"
	"testing"

	"nsqraft/internal/api/policy"
)

func read(t *testing.T, profile Profile) Settings {
	t.Helper()
	s, err := Read(profile)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The manual promises these values.
func TestProfilesHaveTheDocumentedDurability(t *testing.T) {
	for profile, want := range map[Profile]string{
		Packaged:   "[--sync-every=1]",
		Production: "[--sync-every=1 --copies=2 --copies-required=2 --takeover-after=5s --takeover-after-stop=10m]",
	} {
		if got := fmt.Sprint(read(t, profile).NSQD.Portable()); got != want {
			t.Errorf("%s: got %s, want %s", profile, got, want)
		}
	}
}

func TestProductionHasTheDocumentedPolicies(t *testing.T) {
	want := []policy.Policy{
		{Selector: policy.Selector{Topic: "dead-letters"}, MaxBytes: 1 << 30, Overflow: policy.Reject},
		{Selector: policy.Selector{Topic: "*"}, MaxBytes: 1 << 30, Overflow: policy.Reject, MaxAttempts: 5, DeadLetterTopic: "dead-letters"},
	}
	got := read(t, Production).Policies
	if !slices.EqualFunc(got, want, func(g Policy, w policy.Policy) bool { return g.Value == w && g.Args[0] == w.Topic }) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOnHostEntersTheNumberAndTheDirectory(t *testing.T) {
	flags := read(t, Production).NSQLookupd.OnHost(2, "/tls")
	for _, want := range []string{"--node-id=n2", "--broadcast-address=lookup2.example.com", "--tls-cert=/tls/lookup2.pem"} {
		if !slices.Contains(flags, want) {
			t.Errorf("%q lacks %s", flags, want)
		}
	}
}

func TestApplyKeepsOtherOptions(t *testing.T) {
	opts := struct {
		SyncEvery int    `flag:"sync-every"`
		DataPath  string `flag:"data-path"`
	}{2500, "data"}
	err := Apply(read(t, Packaged).NSQD.Portable(), &opts)
	if err != nil || opts.SyncEvery != 1 || opts.DataPath != "data" {
		t.Errorf("got %+v, %v", opts, err)
	}
}
