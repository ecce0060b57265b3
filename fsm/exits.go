package fsm

import (
	"errors"
	"slices"

	"nsqraft/fsm/fsmpb"
)

// An exit records that an nsqd process has sent BYE. A member that has missed the BYE sees only a
// disconnect. The registry therefore reports such a process neither as absent nor as a stray, whichever
// mutation is committed first.

// maxExits is the number of exits that the registry keeps. It evicts the oldest.
const maxExits = 4000

// Exited reports whether the nsqd process with that instance ID is among the latest 4,000 that have sent BYE.
func (v *View) Exited(instance string) bool { return v.exited(instance) }

func (s *state) exited(instance string) bool { return slices.Contains(s.exits, instance) }

func validInstance(instance string) bool { return instance != "" && len(instance) <= maxInstance }

// recordExit records the BYE of an nsqd process, and removes a stray or an absence that was committed
// first.
func (r *Registry) recordExit(instance string) Result {
	if r.exited(instance) {
		return ResultOK
	}
	if len(r.exits) == maxExits {
		r.facts -= exitFact(r.exits[0])
		r.exits = r.exits[1:]
	}
	r.exits = inserted(r.exits, len(r.exits), instance)
	r.facts += exitFact(instance)
	r.strays = slices.DeleteFunc(slices.Clone(r.strays), func(s Stray) bool { return s.Producer.GetInstance() == instance })
	r.endAbsences(func(i *fsmpb.Incident) bool { return i.GetInstance() == instance })
	return ResultOK
}

func (r *restorer) addExits(exits []string) error {
	if len(exits) > maxExits || (len(exits) > 0 && r.version < 10) {
		return errors.New("more exits than the snapshot's version allows")
	}
	for _, instance := range exits {
		if !validInstance(instance) {
			return errors.New("an exit has an empty or too long instance")
		}
		r.facts += exitFact(instance)
	}
	r.exits = exits
	return nil
}
