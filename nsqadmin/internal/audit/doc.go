// Package audit is nsqadmin's audit log, which the activity page and /api/activity show.
//
// A Log holds the most recent events in memory. An Observer adds events for elections and for
// changes of daemon state. A JournalSync shares the Log with other nsqadmins through the journal
// that the nsqlookupds store.
package audit
