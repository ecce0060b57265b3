package patch

// fsmPatches holds the defects of the state machine.
var fsmPatches = []patch{
	after("fsm", `func (s *state) fencedOut(topic, channel string, fence uint64) bool {`,
		`if defect.On(defect.NoFences) { return false }`),
	before("fsm", `ch.Wait = max(ch.Wait, m.Waits[i])`,
		`if defect.On(defect.LastIdleAnswer) { ch.Wait = 0 }`),
}
