// Package backend holds nsqadmin's state and performs its operations, for both the API and the pages.
//
// One clusterinfo.Poller polls the daemons, regardless of the number of browsers. The history, the
// audit log and the Verdict are derived from its successive Views. Only client lists and messages are
// fetched on demand, and the number of those requests is limited.
//
// Every change to the cluster is an Action that Backend.Execute performs. Execute checks the user's
// role, records the action in the audit log and queues its notification, so a front end cannot omit
// these steps. Methods that take an *http.Request read the user from it, and return an *httpapi.Error
// with the status and code of the response.
//
// Start starts the goroutines of the Poller, the recorder, the journal, the silences and the notifier,
// and Close waits for them. Each client list request has one until the nsqd responds. A peek starts one
// for each nsqd and waits for them.
package backend
