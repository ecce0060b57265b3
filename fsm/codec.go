package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"nsqraft/fsm/fsmpb"
)

// CommandSet is the newest set of mutation kinds that this version can apply. The first
// release has set 1. A newer kind may be proposed only when every member is known to support
// its set, because an older version must stop when it reads an unknown kind.
//
//	2  OpenBeside, SetAside, Withdraw, EndProducer
//	3  Record, Acknowledge
//	4  SetState, SetPaused
//	5  no new kinds; members can read data directories of format 2
//	6  SetCopy
//	7  SetReplicaSet, UpdateIncidents, RemoveCopy
//	8  UpdatePolicies
//	9  EnableLifeCycle, KeepName, ExpireChannel
//	10 StartIdleCheck, AnswerIdleCheck, FinishIdleCheck, and policies with max-idle or health limits
//	11 EnableAbandonment, RecordExit, and policies with a loss limit of 0 percent
const CommandSet = 11

// newestKinds holds the highest field number of each command set.
var newestKinds = [CommandSet]protoreflect.FieldNumber{15, 19, 21, 23, 23, 24, 27, 28, 31, 34, 36}

// mutationKinds are the kinds of mutations in command.proto.
var mutationKinds = new(fsmpb.Mutation).ProtoReflect().Descriptor().Oneofs().ByName("kind")

// CommandSetOf returns the oldest command set that contains m's kind and settings.
func CommandSetOf(m *fsmpb.Mutation) uint32 {
	if m.GetRegister() != nil { // the most frequent kind avoids reflection
		return 1
	}
	if update := m.GetUpdatePolicies(); update != nil {
		return policyCommandSet(update.Set)
	}
	kind := m.ProtoReflect().WhichOneof(mutationKinds)
	for i, newest := range newestKinds {
		if kind == nil || kind.Number() <= newest {
			return uint32(i + 1)
		}
	}
	return CommandSet + 1
}

var (
	// ErrMalformed is wrapped by the errors of Decode and Encode for a batch that no version
	// of this package would propose.
	ErrMalformed = errors.New("malformed batch")

	// ErrUnknownKind is wrapped by the errors of Decode for a mutation that only a later
	// version supports. The caller must stop, because skipping the mutation would make this
	// replica diverge.
	ErrUnknownKind = errors.New("mutation of a kind unknown to this version")
)

// Decode decodes a log entry and checks that Apply will accept it. An empty
// entry is an empty batch.
func Decode(data []byte) (*fsmpb.Batch, error) {
	b := new(fsmpb.Batch)
	if err := proto.Unmarshal(data, b); err != nil {
		return nil, fmt.Errorf("decode batch of %d bytes: %w: %w", len(data), ErrMalformed, err)
	}
	if err := check(b); err != nil {
		return nil, fmt.Errorf("decode batch %d of %q: %w", b.GetSequence(), b.GetWriter(), err)
	}
	return b, nil
}

// Encode encodes a batch deterministically for the log. It rejects every batch that Decode
// would reject, so that an invalid batch fails at its proposer instead of stopping every
// replica.
func Encode(b *fsmpb.Batch) ([]byte, error) {
	if err := check(b); err != nil {
		return nil, fmt.Errorf("encode batch %d of %q: %w", b.GetSequence(), b.GetWriter(), err)
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(b)
	if err != nil {
		return nil, fmt.Errorf("encode batch %d of %q: %w: %w", b.GetSequence(), b.GetWriter(), ErrMalformed, err)
	}
	return data, nil
}

func check(b *fsmpb.Batch) error {
	for i, m := range b.GetMutations() {
		if err := checkMutation(b, m); err != nil {
			return fmt.Errorf("mutation %d of %d: %w", i+1, len(b.Mutations), err)
		}
	}
	return nil
}

// checkMutation validates m, one mutation of b. The error is ErrUnknownKind for a mutation of a later
// version, and otherwise wraps ErrMalformed.
//
// It checks only what Apply and Restore take for granted: required fields, and the limits of values that the registry
// stores. A kind without a case has no such requirement. Names of topics and channels are left to the proposer, because
// an invalid name cannot corrupt the registry.
//
// The checks do not depend on the registry's state, so the proposer and all replicas reach the same verdict.
func checkMutation(b *fsmpb.Batch, m *fsmpb.Mutation) error {
	// A kind of a later version is decoded as an unknown field. Such a field is rejected even if m also has a known
	// kind, because the later version might apply the unknown kind instead.
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		return ErrUnknownKind
	}

	// A session number is relative to the batch's writer and epoch, so every mutation with a session number needs a
	// writer. EndProducer and EndNode need none, because they find their sessions by producer or by incarnation.
	needsWriter := false
	switch k := m.GetKind().(type) {
	case nil:
		return fmt.Errorf("%w: the mutation has no kind", ErrMalformed)
	case *fsmpb.Mutation_OpenSession:
		if k.OpenSession.GetProducer() == nil {
			return fmt.Errorf("%w: a session without a producer", ErrMalformed)
		}
		needsWriter = true
	case *fsmpb.Mutation_OpenBeside:
		if k.OpenBeside.GetProducer() == nil {
			return fmt.Errorf("%w: a session without a producer", ErrMalformed)
		}
		needsWriter = true
	case *fsmpb.Mutation_SetAside, *fsmpb.Mutation_Withdraw,
		*fsmpb.Mutation_Register, *fsmpb.Mutation_Unregister, *fsmpb.Mutation_EndSession,
		*fsmpb.Mutation_FinishReplay, *fsmpb.Mutation_SetActive:
		needsWriter = true
	case *fsmpb.Mutation_SetState:
		if len(k.SetState.GetState()) > MaxState {
			return fmt.Errorf("%w: nsqd state of %d bytes is too long", ErrMalformed, len(k.SetState.State))
		}
		needsWriter = true
	case *fsmpb.Mutation_OrphanNode:
		// With term 0, the writer orphans its own incarnation. Any other term marks a decision of that term's leader.
		needsWriter = k.OrphanNode.GetTerm() == 0
	case *fsmpb.Mutation_DeleteChannel:
		needsWriter = true // the registry records which members have requested the deletion

	case *fsmpb.Mutation_Record:
		if len(k.Record.GetEntry()) == 0 {
			return fmt.Errorf("%w: audit log entry has no text", ErrMalformed)
		}
		if err := checkNote(k.Record.GetId(), k.Record.GetEntry(), MaxEntry); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	case *fsmpb.Mutation_SetCopy:
		if err := checkCopy(k.SetCopy.GetCopy()); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	case *fsmpb.Mutation_SetReplicaSet:
		if next := k.SetReplicaSet.GetNext(); next != nil { // nil removes the replica set, and needs no check
			if err := checkReplicaSet(k.SetReplicaSet.Primary, next); err != nil {
				return fmt.Errorf("%w: %w", ErrMalformed, err)
			}
		}
	case *fsmpb.Mutation_UpdateIncidents:
		if err := checkIncidents(k.UpdateIncidents.GetSet()); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	case *fsmpb.Mutation_UpdatePolicies:
		if err := checkPolicyUpdate(k.UpdatePolicies); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	case *fsmpb.Mutation_StartIdleCheck, *fsmpb.Mutation_AnswerIdleCheck, *fsmpb.Mutation_FinishIdleCheck:
		if err := checkIdleMutation(m); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	case *fsmpb.Mutation_RecordExit:
		if !validInstance(k.RecordExit.GetInstance()) {
			return fmt.Errorf("%w: an exit has an empty or too long instance", ErrMalformed)
		}
	case *fsmpb.Mutation_Acknowledge: // an empty text is valid here, and removes the problem's silence
		if err := checkNote(k.Acknowledge.GetProblem(), k.Acknowledge.GetNotice(), MaxNotice); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
	}

	if needsWriter && b.GetWriter() == "" {
		return fmt.Errorf("%w: %T without a writer", ErrMalformed, m.GetKind())
	}
	return nil
}
