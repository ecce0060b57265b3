package ops

import (
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestAdvice causes each problem in a healthy deployment and reads the advice for it. It follows
// exactly that advice, and checks that the problem is no longer reported.
func TestAdvice(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	scenarios := map[string]func(*harness.Operator){
		"members":                 adviceOnMembers,
		"forming cluster":         adviceOnForming,
		"growing cluster":         adviceOnGrowing,
		"links and names":         adviceOnNetworks,
		"nsqds":                   adviceOnNSQDs,
		"dependent nsqds":         adviceOnDependentNSQDs,
		"absent nsqds":            adviceOnAbsentNSQDs,
		"an awaited nsqd":         adviceOnAwaitedNSQD,
		"a crash and a drain":     adviceOnCrashAndDrain,
		"replication":             adviceOnReplication,
		"single copies":           adviceOnSingleCopies,
		"required replica":        adviceOnRequiredReplica,
		"blocked failover":        adviceOnBlockedFailover,
		"hung disk":               adviceOnHungDisk,
		"failed disk":             adviceOnFailedDisk,
		"certificates":            adviceOnCertificates,
		"damage":                  adviceOnDamage,
		"ignored flags":           adviceOnIgnoredFlags,
		"reloads":                 adviceOnReloads,
		"renewals":                adviceOnRenewals,
		"consumers":               adviceOnConsumers,
		"registry pauses":         adviceOnRegistryPauses,
		"changed member address":  adviceOnMoving,
		"copied channels":         adviceOnCopiedChannels,
		"untrusted registry":      adviceOnUntrustedRegistry,
		"broken links":            adviceOnLinks,
		"waiting members":         adviceOnWaitingMembers,
		"registry names":          func(o *harness.Operator) { adviceOnNames(o, "ours") },
		"upstream registry names": func(o *harness.Operator) { adviceOnNames(o, "stock") },
		"disks":                   adviceOnDisks,
		"upstream nsqlookupds":    adviceOnUpstreamLookupds,
	}
	var done atomic.Int32
	var followed sync.Map
	for name, run := range scenarios {
		t.Run(name, func(t *testing.T) {
			run(&harness.Operator{T: t, Followed: &followed})
			done.Add(1)
		})
	}
	t.Cleanup(func() { // runs after the parallel scenarios
		if int(done.Load()) == len(scenarios) {
			wantAllAdviceFollowed(t, &followed)
		}
	})
}

// untestedAdvice maps the advice that no scenario follows to the reason.
var untestedAdvice = map[string]string{
	"Check whether the primary is running. If it runs in another cluster, as when you test a backup, it needs no failover. Otherwise start it, or run `nsqctl nsqd failover` with its address if it is permanently lost.": "faults.TestBackupInATestClusterLeavesProductionAlone and faults.TestReplicationStatusOfAStrandedCopy cover both cases",

	"Check the consumers' logs for the cause; adding consumers does not help. By default, client libraries discard a message after 5 attempts. To keep such messages, set a policy with --max-attempts and --dead-letter-topic. The limit in the client (MaxAttempts, max_tries) must not be lower. If these messages did succeed at their last attempt, run `nsqctl policy update --loss-limit=100 --channel=c t --lookupd-http-address=n1:4161`.": "TestAlerts follows it",

	"Check the consumers' logs for the cause. After the fix, return the messages with `nsqctl redrive`. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.": "TestProcedures follows it",
	"Raise the max-in-flight setting of each consumer to at least the number of nsqds. The default of go-nsq and pynsq is 1.":                                                                                        "TestProcedures follows it",

	"No action is needed if the channel is abandoned. To keep it, start a consumer, pause it or change the policy.":                                                                                                                                                                         "the advice is to wait; package faults tests which channels expire",
	"No action is needed if the channel is abandoned. To keep it, start a consumer, pause it or change the policy. The deletion waits for a paused topic, and for a full period after the absence of an nsqd or a restart of the members.":                                                  "the advice is to wait; package faults tests which channels expire",
	"The member catches up automatically once it can reach the leader. If it does not, check its log.":                                                                                                                                                                                      "the problem resolves before it can be observed",
	"Some members are catching up or unhealthy; `nsqctl cluster status` shows which. This usually resolves without intervention.":                                                                                                                                                           "the problem resolves before it can be observed",
	"Check its log, and check whether a memory limit or a liveness probe kills it.":                                                                                                                                                                                                         "it takes minutes; TestSituations raises the problem",
	"Check that the server at nsqd's --auth-http-address is running and accepts the clients' secrets. nsqd logs its responses.":                                                                                                                                                             "it takes minutes; TestSituations raises the problem",
	"Inspect the messages with the most attempts, then fix the consumer or move them to another topic. To move them automatically, set a policy with --max-attempts and --dead-letter-topic.":                                                                                               "it takes minutes; TestSituations raises the problem",
	"Its consumers have exited, or nsqd has disconnected them because they hung. Start them again. If they run on a schedule, set the longest acceptable wait with `nsqctl policy update --delay-limit`.":                                                                                   "it takes minutes; TestSituations raises the problem",
	"Its last consumer has just disconnected. No action is needed if it is restarting.":                                                                                                                                                                                                     "it is a note for 15 seconds",
	"Publish smaller messages, or raise nsqd's --max-msg-size and --max-body-size.":                                                                                                                                                                                                         "it takes minutes; TestSituations raises the problem",
	"Run `nsqctl nsqd replication` to see why it has no replica in sync. A replica must be another nsqraft nsqd that is reachable and has disk space. To publish while a replica is down, run a third nsqd, or set --copies-required=1, with which the loss of one host can lose messages.": "it takes minutes; TestSituations raises the problem",
	"If the nsqd has just restarted, wait one minute. Otherwise, stop the nsqd that uses the copy, delete copies.id in its --data-path, and start it again.":                                                                                                                                "it needs a copied data directory; the situations of package health cover it",
	"The consumers are probably in a crash loop. Check their logs; one of the queued messages may cause the crash.":                                                                                                                                                                         "it takes minutes; TestSituations raises the problem",
	"Fix the cause that the primary reports. Its log has the details.":                                                                                                                                                                                                                      "the fix depends on the cause; the situations of package health cover it",
	"Start the unreachable nsqds, and keep their disks. The primary then restores the messages from them.":                                                                                                                                                                                  "it needs damaged queue files; the situations of package health cover it",
	"While it is full, no channel of the topic receives new messages from that nsqd. Start or add consumers, or raise the limit with `nsqctl policy update`.":                                                                                                                               "TestAlerts raises the problem and compares the verdicts",
	"Retrying does not help. Publish smaller messages or batches, or raise the limit with `nsqctl policy update`.":                                                                                                                                                                          "the problem is reported for a minute after the last rejection; the situations of package health cover it",
	"No message is lost. Consume or redrive the dead letters, raise the dead-letter topic's limit, or free up disk space. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.":                                                      "TestAlerts raises the problem and compares the verdicts",
	"Until it does, size limits, expiry and dead letters may not apply to its queues. It needs a version that supports policies, and a connection to the cluster. With an auth server or roles, it also needs secured nsqlookupds or --lookupd-trust-unauthenticated.":                      "TestAlerts raises the problem and compares the verdicts",
	"Inspect them with `nsqctl dead-letter ls`. Fix the cause, then return them to their channels with `nsqctl redrive`, or discard them with `nsqctl dead-letter delete`. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.":     "TestAlerts raises the problem and compares the verdicts",
	"No action is needed if this is intended. Otherwise, check the consumers or change the policy.":                                                                                                                                                                                         "TestAlerts raises the problem and compares the verdicts",
	"Check that every member can open connections to the --raft-advertise address of every other member, and that large packets pass. The members' logs show the failures.":                                                                                                                 "only the leader of an older version keeps such links for more than seconds; the situations of package health cover it",
	"Give that client's certificate the role nsqd in this nsqd's --auth-file.":                                                                                                                                                                                                              "the problem is reported for a minute after the last denial; the tests of package nsqd raise it",
	"Synchronize the clocks with NTP.": "a separate clock requires a separate machine",
	"Check for a slow disk, packet loss or CPU starvation. The members' logs show the reason for the elections.":                                                                                                                  "the problem is reported for ten minutes",
	"This is normal if each message takes this long to process. Otherwise, check whether the consumers are hung.":                                                                                                                 "the problem is reported after five minutes",
	"The consumers should have discovered this nsqd by now. Configure them with the nsqlookupds that list it, instead of fixed nsqd addresses or other nsqlookupds. Check that they can reach it at its --broadcast-address.":     "the problem is reported after two minutes",
	"If the end of its log shows that the drain completed, no action is needed. Otherwise, start it again.":                                                                                                                       "whether it is reported depends on when nsqadmin polls",
	"Messages are published faster than the consumers finish them. Add consumers, or raise their max-in-flight setting.":                                                                                                          "the problem is reported after a minute, and persists for several",
	"If messages are queued, add consumers. If they are deferred or in flight, check the consumers' logs for messages that keep failing. If this delay is acceptable, raise the limit with `nsqctl policy update --delay-limit`.": "TestAlerts follows it",
	"The consumers fail, or finish messages too slowly for the policy's limits. Check their logs. If this loss is intended, declare it with `nsqctl policy update --loss-limit`.":                                                 "TestAlerts follows it",
	"A full queue that does not shrink refuses every publish to its topic. Start its consumers, delete the channel if it is unused, or raise the limit with `nsqctl policy update`.":                                              "the problem lasts for a minute after the last rejection; TestAlerts raises it",
	"Let consumers reduce the backlog, or add disk space.":                                       "the problem is reported after half an hour",
	"If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl topic unpause`.":   "the problem is reported only with a backlog, and after an hour",
	"If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl channel unpause`.": "the problem is reported only with a backlog, and after an hour",
	"Run `nsqctl debug bundle` to collect data for a bug report. Start all stopped members with their existing data. The member that a majority contradicts then exits. Let only that member rejoin with an empty --data-path.": "a test cannot cause the problem",

	"Issue a new certificate with the same name, for example with `nsqctl tls issue`. Install it, then restart the application and reload its proxy.":                                                                                       "TestAlerts follows it",
	"If the client is still trusted, issue and install a new certificate. Otherwise, stop it or block its address.":                                                                                                                         "TestAlerts follows it",
	"Give the client the role and the topic in the --auth-file of every nsqd, or correct the application's topic or credentials.":                                                                                                           "TestAlerts raises the problem and compares the verdicts",
	"Consumers that look up over plain HTTP find no nsqd. Give them the members' addresses with https://. If their library cannot use HTTPS, as with nsq-j, set --tls-required=false on the members; the roles in --auth-file still apply.": "TestClientLibraries in package production follows it",
	"If they are your applications, give each a certificate from the cluster's CA or a valid token. Otherwise, no action is needed.":                                                                                                        "it is a note; TestAlerts raises it",

	"The publishers keep using an nsqd whose queue is full, for example through a proxy. Start its consumers, delete the channel if it is unused, or raise the limit with `nsqctl policy update`.": "TestAlerts raises it, and TestOperatorSituations follows it",
	"If consumers can reach it, nothing is wrong: run this check from their host or from the nsqd's network. Otherwise, correct its --broadcast-address.":                                          "it needs an nsqd behind a host's loopback interface; the situations of package health cover it",

	"The nsqd's log has the reason. If a channel needs the messages that it missed, publish them again.": "the problem is reported for ten minutes",

	"Wait until the replica has caught up, and do not stop either nsqd until then. If the lag does not shrink, check the log of the primary.": "the advice is to wait; the situations of package health cover it",

	"Check that it uses the same --data-path as before. This problem is reported for a day unless you silence it in nsqadmin or with `nsqctl silence`.": "the scenario on absent nsqds follows these steps for an nsqd that does not sync",

	"If this nsqd is yours, add that address or its network to --allow-config-from-cidr on every nsqlookupd, and restart them one at a time.": "it needs several hosts; TestStrangers in interop/production follows it",

	lossAdvice: "TestAlerts follows it",
}

// wantAllAdviceFollowed checks that all advice in the situations of package health is in followed
// or untestedAdvice.
func wantAllAdviceFollowed(t *testing.T, followed *sync.Map) {
	situations, err := os.ReadFile("../internal/admin/health/testdata/situations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(situations)) {
		advice, ok := strings.CutPrefix(strings.TrimSpace(line), "-> ")
		if _, done := followed.Load(advice); ok && !done && untestedAdvice[advice] == "" {
			t.Errorf("no scenario follows the advice %q; add one, or add a reason to untestedAdvice", advice)
		}
	}
}
