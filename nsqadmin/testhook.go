package nsqadmin

import (
	"time"

	"nsqraft/nsqadmin/internal/testhook"
)

func init() {
	testhook.SetMinTimeout = func(s testhook.Server, d time.Duration) { s.(*Server).minTimeout = d }
}
