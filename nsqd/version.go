package nsqd

import "nsqraft/internal/version"

// Version is the version that nsqd reports to clients, nsqlookupd and nsqadmin.
const Version = version.Version
