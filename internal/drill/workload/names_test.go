package workload

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
)

func TestTagsInFindsOnlyTheTopicsOfWorkloads(t *testing.T) {
	tag := NewTag()
	n := newNames(func() time.Duration { return time.Minute }, tag)
	rng := seeded.Rand(t, 1, 1)
	applications := []string{"orders", "drill", "drill-app", "drill-app-messages", "drill-app-v2.1", "my-drill-a-x1.1"}
	for name, tt := range map[string]struct{ topics, want []string }{
		"applications":  {applications, nil},
		"unique topic":  {[]string{n.unique(rng)}, []string{tag}},
		"mutable topic": {[]string{n.mutable(0, rng)}, []string{tag}},
		"all":           {append([]string{n.unique(rng), n.mutable(0, rng), n.messages()}, applications...), []string{tag}},
	} {
		if got := TagsIn(tt.topics); !slices.Equal(got, tt.want) {
			t.Errorf("%s: TagsIn(%q) = %q, want %q", name, tt.topics, got, tt.want)
		}
	}
}
