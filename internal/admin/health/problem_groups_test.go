package health

import "testing"

func TestOnlyProblemsWithTheSameAdviceAreGrouped(t *testing.T) {
	hung := Problem{Kind: KindNoConsumer, Severity: Degraded, Topic: "hung", Do: "start them again"}
	problems := []Problem{hung}
	for _, topic := range []string{"a", "b", "c", "d"} {
		problems = append(problems, Problem{Kind: KindNoConsumer, Severity: Degraded, Topic: topic, Do: "start one"})
	}
	groups := Grouped(problems)
	if len(groups) != 2 || groups[0].Topic != "hung" || len(groups[1].Members) != 4 || groups[1].Do != "start one" {
		t.Errorf("groups %+v, want topic hung alone and one group of 4", groups)
	}
}

func TestGroupDistinguishesFullDisksFromNearlyFullOnes(t *testing.T) {
	const little = 1 << 20
	for want, free := range map[string][]int64{
		"4 disks are full.":                {0, 0, 0, 0},
		"4 disks are full or nearly full.": {little, 0, 0, 0},
		"4 disks are nearly full.":         {little, little, little, little},
	} {
		var problems []Problem
		for _, bytes := range free {
			problems = append(problems, lowDisk(Problem{}, "an nsqd", bytes, lowDiskBytes))
		}
		if groups := Grouped(problems); len(groups) != 1 || groups[0].What != want {
			t.Errorf("with %v free bytes, the groups are %+v, want %q", free, groups, want)
		}
	}
}

func TestAdviceThatNamesItsSubjectIsGrouped(t *testing.T) {
	var problems []Problem
	for _, topic := range []string{"a", "b", "c", "d"} {
		problems = append(problems, Problem{Kind: KindConsumersFail, Topic: topic, Do: "update " + topic, groupDo: "update TOPIC"})
	}
	if groups := Grouped(problems); len(groups) != 1 || groups[0].Do != "update TOPIC" {
		t.Errorf("groups %+v, want one with the advice for any topic", groups)
	}
}
