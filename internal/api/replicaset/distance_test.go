package replicaset

import "testing"

func TestDistanceHasTheLevelsThatAreKnownToDiffer(t *testing.T) {
	const apart = OtherDomain | OtherHost
	self := Node{Hostname: "h1", Domain: "rack1", Zone: "a", Region: "east"}
	for _, tt := range []struct {
		name  string
		other Node
		want  Distance
	}{
		{"same host", self, 0},
		{"same host without labels", Node{Hostname: "h1"}, 0},
		{"same rack", Node{Hostname: "h2", Domain: "rack1", Zone: "a"}, OtherHost},
		{"other host without labels", Node{Hostname: "h2"}, apart},
		{"same host name in another rack", Node{Hostname: "h1", Domain: "rack2", Zone: "a"}, apart},
		{"same rack name in another zone", Node{Hostname: "h2", Domain: "rack1", Zone: "b"}, OtherZone | OtherHost},
		{"other zone without a region", Node{Hostname: "h2", Domain: "rack2", Zone: "b"}, OtherZone | apart},
		{"same zone name in another region", Node{Hostname: "h2", Domain: "rack2", Zone: "a", Region: "west"}, OtherRegion | OtherZone | apart},
	} {
		if there, back := self.Distance(tt.other), tt.other.Distance(self); there != tt.want || back != tt.want {
			t.Errorf("%s: distances %04b and %04b, want %04b", tt.name, there, back, tt.want)
		}
	}
}
