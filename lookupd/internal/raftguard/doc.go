// Package raftguard works around known problems of hashicorp/raft v1.7.3 and raft-boltdb v2.3.1, and adapts
// Raft to slow disks and links. #n refers to an issue of hashicorp/raft.
//
// [Transport] and [Store] decorate the transport and the stores that are passed to Raft. The library's
// source is unchanged, but its behaviour is not: they invent, alter and withhold Raft's messages, and
// [SetTimeouts] writes an unexported field. The sections below list every such change, including those in
// other packages. Each item gives the change, what it relies on, and the tests that guard it. Review all of
// them before an upgrade of hashicorp/raft, and add an item for each new change.
//
// Transport also records when each peer and a quorum last acknowledged this leader. Store also measures the
// latency and volume of writes. These measurements may be read from any goroutine.
//
// The layers must be raft.NewLogCache on top of Store on top of the files; see Store. The caller is
// responsible for the bugs that can be detected but not prevented (#696, #697), and decides when to call
// Campaign, Nominate, HoldBack and Abstain.
//
// NewTransport starts forwardRPCs, and Close waits for it. Heartbeats to slow peers and the readers of
// snapshots run in the background, and Wait waits for them.
//
// # Changes to replication
//
//   - NewTransport disables pipelining (#612). It relies on Raft's fallback to AppendEntries, where the
//     next items apply. Test: TestFailedAppendDoesNotBlockReplication.
//   - SetHeartbeatHandler drops Raft's fast path for heartbeats (#695). It relies on the NetworkTransport
//     delivering them like other requests if it has no handler. Test:
//     TestHeartbeatIsNotHandledBeforeAnEarlierAppend.
//   - heartbeat invents a successful response while a slow peer's response is outstanding. It relies on a
//     heartbeat committing nothing, and on no read depending on the lease or on the result of VerifyLeader.
//     Test: replica.TestExtendedLeaseConfirmsNoReadAndExpires.
//   - ackCache repeats a peer's response for 50 ms instead of sending an identical request. It relies on
//     the request having no entries, so that the response commits nothing. Test:
//     TestIdenticalEmptyRequestIsSuppressed.
//   - sizeLimiter.limit shortens the entries of Raft's request in place. It relies on Raft reading the
//     request after the call to learn which entries the peer has. Test:
//     TestLeaderCommitsOnlyTheEntriesOfAShortenedRequest.
//   - AppendEntries turns a rejection into an error if the peer could not store the entries. It relies on
//     Raft setting NoRetryBackoff whenever the previous entry does not match. Test:
//     TestOnlyAFailedWriteOfTheFollowerIsAnError.
//   - waitForPeer delays the error of a failed request until the peer responds again, which avoids Raft's
//     backoff. It relies on heartbeats having their own goroutine. Tests:
//     TestReturningFollowerCatchesUpWithoutBackoff, TestHeldRequestIsReleasedWhenReplicationStops.
//   - stallGate fails a leader's requests while its disk is stalled, so that it is replaced (#503, #666).
//     It relies only on Raft tolerating lost messages. Test: TestLeaderWithAHungStoreSendsNoRequests.
//   - addressChanges turns a success from a peer's old address into an error, which avoids a data race
//     (#681). It relies on one goroutine replicating to each peer, and on its next request showing that it
//     has processed the previous result. Test: TestRequestToTheOldAddressFailsDuringAnAddressChange.
//   - replica's raftLog.skipCovered removes the entries that a snapshot covers from a received request, and
//     may lower its commit index. It also clears PrevLogEntry, which disables Raft's consistency check. It
//     relies on its own comparison of the request with the snapshot. Tests:
//     replica.TestSkipCoveredRemovesOnlyEntriesOfTheSnapshot,
//     replica.TestCommittedEntryThatConflictsWithTheSnapshotIsFatal,
//     replica.TestLostResponseCostsNoSecondSnapshot.
//
// # Changes to snapshots
//
//   - prepareSnapshot delays a snapshot while an earlier one still flows to the same peer. It relies on the
//     call blocking only the replication to that peer. Test:
//     TestSnapshotWaitsForAnEarlierTransferToThePeer.
//   - hasSnapshot sends an AppendEntries request of its own. If the peer has the snapshot's last entry,
//     InstallSnapshot reports a success without a transfer. It relies on two logs being equal up to an
//     entry with the same index and term. Test: replica.TestLostResponseCostsNoSecondSnapshot.
//   - receiveSnapshot buffers a whole snapshot before Raft sees it, so later requests can overtake it. It
//     rejects a snapshot of an earlier term itself. It relies on the check of the next item to recognize a
//     snapshot that has become obsolete. Test: replica.TestSilentSenderOfASnapshotBlocksNoElection.
//   - forwardSnapshot reports a snapshot as installed, without delivering it, if replica's raftLog.offer
//     returns ErrSnapshotRedundant. It relies on the same property of logs as hasSnapshot. Tests:
//     TestRedundantSnapshotIsConfirmedButNotInstalled, replica.TestLateSnapshotIsRedundant.
//   - forwardSnapshot replaces the term and the leader of a snapshot if there was an election during its
//     transfer. It relies on a snapshot holding only committed entries. Test:
//     replica.TestSnapshotSurvivesAnElection.
//   - awaitRaft injects a request of term 0 before and after a snapshot, to wait until Raft is idle. It
//     relies on Raft handling one request at a time, and rejecting one of an earlier term. Tests:
//     TestSnapshotIsCheckedAfterAnEarlierAppend,
//     replica.TestRequestDuringAnInstallationIsComparedWithTheNewSnapshot.
//   - replica's raftLog.continueFrom deletes a log that a snapshot replaces, without Raft's knowledge
//     (#697). It relies on Raft's main goroutine waiting for the FSM's Restore. The member exits if Raft's
//     last entry lies beyond the snapshot. Tests: replica.TestSnapshotReplacesTheLog,
//     replica.TestInterruptedInstallationIsCompletedAtTheNextStart,
//     replica.TestSnapshotThatReplacesALongerLogIsFatal.
//   - replica's measuredSnapshot.Persist reports an error for a written snapshot if a newer one has arrived
//     from the leader. It relies on Raft recording a snapshot as its newest only after a success. Test:
//     replica.TestOwnSnapshotDoesNotSupersedeANewerOneFromTheLeader.
//   - replica's raftSnapshots.List fails while the newest snapshot is missing or damaged. It relies on Raft
//     listing the snapshots again for each attempt to send one. Test:
//     replica.TestLeaderReplacesADamagedSnapshotFromMemory.
//
// # Changes to elections
//
//   - Campaign injects a TimeoutNow request, and Nominate sends one to a peer, both without a leadership
//     transfer. They rely on the voters checking terms, votes and logs as usual, and on heartbeats being
//     handled in order. Tests: TestCampaignAgainstAHealthyLeaderLosesNoEntry,
//     TestNominatedFollowerIsElected.
//   - requestPreVote invents a peer's refusal during HoldBack or Abstain. It relies on every election that
//     Raft starts on its own beginning with a pre-vote. Test: TestHoldBackSuppressesOnlyPreVotes.
//   - rejectPreVote refuses a peer's pre-vote in Raft's place while the election of that term may be
//     running. It relies on a refusal only delaying an election. Test:
//     TestPreVoteIsRefusedOnlyWhileItsElectionMayBeRunning.
//   - RequestPreVote withholds a refusal from Raft and asks again while a slow disk extends the election
//     timeout. It relies on a pre-vote changing no state. Test:
//     TestRefusedPreVoteIsRepeatedWhileTheDiskIsSlow.
//   - admitCandidate replaces the ID and the address in the vote or pre-vote request of an unknown sender
//     while this server has no leader. It relies on Raft using the ID only to refuse a sender that is not a
//     voter, and never dialling the address. Tests: TestUnknownCandidateNeedsACompleteLogAndALeaderlessVoter,
//     replica.TestLaggingMemberFollowsALeaderThatItDoesNotKnow.
//   - RequestVote repeats a request that has timed out. It relies on Raft granting the same vote again.
//     Test: TestVoteIsRequestedAgainAfterATimeout.
//
// # Changes to the stores
//
//   - Store.StoreLogs writes a checksum into the Extensions of Raft's entries in place. It relies on Raft
//     replicating that field unchanged, and on no other goroutine reading an entry before the call returns.
//     Test: TestChecksumIsReplicatedWithTheEntry.
//   - replica's fencedLog.StoreLogs replaces the data of a leader's new entry in place. It relies on Raft
//     assigning the index and calling StoreLogs on its main goroutine, and on its replicating and applying
//     only the changed entry. Test: replica.TestDelayedWriteOverridesNoLaterChange.
//   - Store fails every write after a failed one, unless that is safe to retry. It relies on the error
//     types of the backend; see recoverable. Test: TestFailedWriteIsPermanentUnlessItIsSafeToRetry.
//   - Store.SetUint64 reports the term of a vote as stored, but writes it only together with the candidate
//     (#661). It relies on the names of Raft's keys, and on Raft setting the candidate next, before it
//     grants the vote. Tests: TestTornVoteKeepsThePreviousVote, TestRaftRepeatsAStoredVoteUntilItIsSealed.
//   - After SealVote, Store.Get returns a false candidate. It relies on Raft refusing a vote in the same
//     term unless the stored candidate equals the requester's address. Test:
//     TestRaftRepeatsAStoredVoteUntilItIsSealed.
//   - termStore.SetUint64 skips the write of an unchanged term, and blocks Raft's main goroutine while the
//     term cannot be saved. At shutdown, it ends that goroutine with runtime.Goexit. It relies on Raft
//     using a term only after saving it, and cleaning up in deferred calls. Tests:
//     TestRaftStartsAndShutsDownOnAFullDiskWithoutUsingAnUnsavedTerm,
//     replica.TestMemberSurvivesAFullDiskWhileSavingTheTerm.
//   - replica's raftLog.DeleteRange deletes less of a prefix than Raft requests, and refuses to delete a
//     suffix with an applied entry. It relies on a TrailingLogs of 1, with which only a suffix includes the
//     last entry. Tests: replica.TestCompactionLimitsTrailingEntriesByCountAndSize,
//     replica.TestDeletingAnAppliedEntryIsFatal.
//   - wal.Log discards all earlier entries when it stores one after a gap. It relies on Raft leaving a gap
//     only where a snapshot covers the entries. Test: wal.TestLogMatchesAListUnderRandomOperations.
//   - A member restores its registry before Raft starts, and fsm.Machine skips the entries that Raft then
//     applies again. It relies on only committed entries having been applied. Test:
//     fsm.TestMachineAppliesSnapshotsAndRestores.
//
// # Changes to timeouts and addresses
//
//   - SetTimeouts writes the unexported field Raft.conf through an unsafe pointer, because ReloadConfig
//     cannot change the lease. It relies on Raft loading that field atomically for each use. Test:
//     replica.TestSetTimeoutsChangesTheLeaseOfARunningLeader.
//   - replica's tuner.tune raises and lowers the heartbeat timeout to restart a candidate's election timer.
//     It relies on ReloadConfig notifying the candidate when that timeout decreases. Tests:
//     TestLowerHeartbeatTimeoutRestartsTheElectionTimer,
//     replica.TestTunerChangesTheTimeoutOfARunningElection.
//   - adaptiveConn extends the deadline of a request to a slow peer, and progressConn that of a transfer
//     that makes progress. They rely on the NetworkTransport calling SetDeadline once before each request.
//     Tests: TestRequestTimeoutGrowsForASlowPeer, replica.TestSlowSnapshotCompletes.
//   - addressOf adds the server ID to each address, so that a replaced server's connections are not reused.
//     It relies on the NetworkTransport pooling connections by address, and passing the address to Dial
//     unchanged. Test: TestServersAtOneAddressShareNoConnection.
//   - replica's stream layer dials a moved member at an address that Raft's configuration does not have
//     yet. It relies on SealVote, and on a moved member exchanging requests only with the peers that have
//     accepted its address. Tests: replica.TestAllMembersCanChangeTheirAddresses,
//     replica.TestMovedMemberServesStaleReadsAndCanBeRecovered.
package raftguard
