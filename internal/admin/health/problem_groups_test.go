package health

import "testing"

func TestOnlyProblemsWithTheSameAdviceAreGrouped(t *testing.T) {
	hung := Problem{Kind: "no-consumer", Severity: Degraded, Topic: "hung", Do: "start them again"}
	problems := []Problem{hung}
	for _, topic := range []string{"a", "b", "c", "d"} {
		problems = append(problems, Problem{Kind: "no-consumer", Severity: Degraded, Topic: topic, Do: "start one"})
	}
	groups := Grouped(problems)
	if len(groups) != 2 || groups[0].Topic != "hung" || len(groups[1].Members) != 4 || groups[1].Do != "start one" {
		t.Errorf("groups %+v, want topic hung alone and one group of 4", groups)
	}
}
