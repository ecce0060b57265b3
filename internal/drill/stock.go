package drill

import (
	"context"

	"nsqraft/internal/drill/env"
)

// A stockEnv is a cluster of upstream NSQ. Its nsqlookupds have no links to each other and
// never write to disk, so a partition or a slow disk is in effect without any action.
type stockEnv struct{ env.Env }

func stockIsImmune(k env.Kind) bool { return k == env.Isolate || k == env.SlowFsync }

func (e stockEnv) Missing(k env.Kind) string {
	if stockIsImmune(k) {
		return ""
	}
	return e.Env.Missing(k)
}

func (e stockEnv) Begin(ctx context.Context, f env.Fault) (verified bool, err error) {
	if stockIsImmune(f.Kind) {
		return true, nil
	}
	return e.Env.Begin(ctx, f)
}

func (e stockEnv) End(ctx context.Context, f env.Fault) error {
	if stockIsImmune(f.Kind) {
		return nil
	}
	return e.Env.End(ctx, f)
}
