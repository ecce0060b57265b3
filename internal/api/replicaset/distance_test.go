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

func TestPreferenceOrdersTheCandidates(t *testing.T) {
	self := Node{Hostname: "h1", Domain: "rack1", Zone: "a", Region: "east"}
	sameRack := Node{Hostname: "h2", Domain: "rack1", Zone: "a", Region: "east"}
	sameZone := Node{Hostname: "h2", Domain: "rack2", Zone: "a", Region: "east"}
	sameRegion := Node{Hostname: "h2", Domain: "rack2", Zone: "b", Region: "east"}
	remote := Node{Hostname: "h2", Domain: "rack2", Zone: "b", Region: "west"}

	for ownRegion, order := range map[bool][]Node{
		false: {remote, sameRegion, sameZone, sameRack, self},
		true:  {sameRegion, sameZone, remote, sameRack, self},
	} {
		for i, n := range order {
			if i > 0 && self.Preference(n, ownRegion) >= self.Preference(order[i-1], ownRegion) {
				t.Errorf("own region %v: %+v is not worse than %+v", ownRegion, n, order[i-1])
			}
			if ideal := self.Ideal(n, ownRegion); ideal != (i == 0) {
				t.Errorf("own region %v: %+v is ideal: %v", ownRegion, n, ideal)
			}
		}
	}

	remote.Region = "" // as a primary saves its last replica
	if self.Ideal(remote, true) {
		t.Error("an nsqd in an unknown region is ideal")
	}
}
