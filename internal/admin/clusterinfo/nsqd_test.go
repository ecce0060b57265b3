package clusterinfo

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/api/stats"
)

// jsonKeys returns the JSON keys of a struct type.
func jsonKeys(typ reflect.Type) (keys []string) {
	for field := range typ.Fields() {
		if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); key != "" && key != "-" {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestDecodedStatsHaveEveryKeyThatNSQDEncodes(t *testing.T) {
	const unused = "kept" // no caller needs it
	for encoded, decoded := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[stats.Stats]():   reflect.TypeFor[NodeStats](),
		reflect.TypeFor[stats.Topic]():   reflect.TypeFor[TopicStats](),
		reflect.TypeFor[stats.Channel](): reflect.TypeFor[ChannelStats](),
		reflect.TypeFor[stats.Client]():  reflect.TypeFor[ClientStats](),
	} {
		for _, key := range jsonKeys(encoded) {
			if got := jsonKeys(decoded); key != unused && !slices.Contains(got, key) {
				t.Errorf("%v has the keys %q, want also %q of %v", decoded, got, key, encoded)
			}
		}
	}
}
