// Package policies converts queue policies between their stored and their public forms.
package policies

import (
	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
)

// Stored returns the stored form of p.
func Stored(p policy.Policy) *fsmpb.Policy {
	return &fsmpb.Policy{
		Topic: p.Topic, Channel: p.Channel, MaxAttempts: uint32(p.MaxAttempts), DeadLetterTopic: p.DeadLetterTopic,
		MaxDepth: p.MaxDepth, MaxBytes: p.MaxBytes, Overflow: string(p.Overflow), MaxAge: int64(p.MaxAge), Exempt: p.Exempt,
		MaxIdle: int64(p.MaxIdle), DelayLimit: int64(p.DelayLimit), LossLimit: uint32(p.LossLimit),
	}
}

// Of returns the policies of v, sorted by selector. The result is never nil.
func Of(v *fsm.View) []policy.Policy {
	all := make([]policy.Policy, len(v.Policies()))
	for i, p := range v.Policies() {
		all[i] = policy.Policy{
			Selector:        policy.Selector{Topic: p.Topic, Channel: p.Channel},
			MaxAttempts:     int(p.MaxAttempts),
			DeadLetterTopic: p.DeadLetterTopic,
			MaxDepth:        p.MaxDepth,
			MaxBytes:        p.MaxBytes,
			Overflow:        policy.Overflow(p.Overflow),
			MaxAge:          policy.Duration(p.MaxAge),
			Exempt:          p.Exempt,
			MaxIdle:         policy.Duration(p.MaxIdle),
			DelayLimit:      policy.Duration(p.DelayLimit),
			LossLimit:       int(int32(p.LossLimit)), // restores policy.NoLoss
		}
	}
	return all
}
