package nsqadmin

import "nsqraft/nsqadmin/internal/testhook"

func init() {
	testhook.Set = func(s testhook.Server, settings testhook.Settings) { s.(*Server).test = settings }
}
