package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
)

// peerService serves the RPCs of other members. It only converts between messages and calls of the
// components. The service definition in package peerpb documents each RPC.
type peerService struct {
	peerpb.UnimplementedPeerServer
	proposer   *proposer
	reads      *reads
	duties     *duties
	succession *succession
	membership *membership
	report     *report
	prober     *linkProber
}

// Propose is the leader's side of proposer.commit. It does not forward the batch: on a follower, it fails with
// ErrNotLeader, and the sender's writer tries again.
func (s *peerService) Propose(ctx context.Context, req *peerpb.ProposeRequest) (*peerpb.ProposeResponse, error) {
	// Reject an invalid batch here. In the log, it would stop every member.
	batch, err := fsm.Decode(req.Batch)
	if err == nil && req.Fence != nil && batch.Writer == "" { // the replacement of a dropped write needs one
		err = errors.New("a batch with a fence has no writer")
	}
	if err != nil {
		return nil, toStatus(fmt.Errorf("%w: %w", ErrRejected, err))
	}
	outcome, err := s.proposer.apply(ctx, req.Batch, req.Fence)
	if err != nil {
		return nil, toStatus(err)
	}
	results := make([]byte, len(outcome.Results))
	for i, r := range outcome.Results {
		results[i] = byte(r)
	}
	return &peerpb.ProposeResponse{
		Status:   uint32(outcome.Status),
		Index:    outcome.Index,
		Results:  results,
		Epoch:    outcome.Epoch,
		Sequence: outcome.Sequence,
	}, nil
}

func (s *peerService) ReadIndex(ctx context.Context, _ *peerpb.ReadIndexRequest) (*peerpb.ReadIndexResponse, error) {
	index, err := s.reads.sharedConfirm(ctx)
	if err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.ReadIndexResponse{Index: index}, nil
}

func (s *peerService) Renew(ctx context.Context, req *peerpb.RenewRequest) (*peerpb.RenewResponse, error) {
	resp, err := s.duties.handleRenewal(ctx, req)
	return resp, toStatus(err)
}

func (s *peerService) Transfer(ctx context.Context, req *peerpb.TransferRequest) (*peerpb.TransferResponse, error) {
	if err := s.succession.transferOnLeader(ctx, req.Node); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.TransferResponse{}, nil
}

func (s *peerService) Remove(ctx context.Context, req *peerpb.RemoveRequest) (*peerpb.RemoveResponse, error) {
	if err := s.membership.removeLocally(ctx, req.Node); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.RemoveResponse{}, nil
}

func (s *peerService) Add(ctx context.Context, req *peerpb.AddRequest) (*peerpb.AddResponse, error) {
	// Any leader could add the node, but the caller relies on this member's checks, which are
	// valid only on the leader.
	if !s.membership.quorum.leads() {
		return nil, toStatus(ErrNotLeader)
	}
	if err := s.membership.quorum.checkFence(ctx); err != nil { // saves repeating the slow checks
		return nil, toStatus(err)
	}
	id, refusal, err := s.membership.addLocally(ctx, req.Address)
	if err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.AddResponse{Node: id, Refusal: refusal}, nil
}

// Status also answers the polls of a comparison, whose requests carry registry hashes.
func (s *peerService) Status(_ context.Context, req *peerpb.StatusRequest) (*peerpb.StatusResponse, error) {
	st := s.report.status()
	st.Hashes = s.duties.comparison.handlePoll(req)
	if req.Dependence {
		st.Dependence = s.report.dependence()
	}
	return st, nil
}

func (s *peerService) Probe(_ context.Context, req *peerpb.ProbeRequest) (*peerpb.LinkReport, error) {
	return s.prober.handleProbe(req), nil
}

// introductionService serves the RPCs that need no membership: status requests, and forming or
// joining a cluster. Unlike for peerService, the handshake has not checked the caller; see membership_admission.go.
type introductionService struct {
	peerpb.UnimplementedIntroductionServer
	membership *membership
	report     *report
}

// Status also receives the two announcements of a forced recovery: the claim of a member that is about to
// recover (membership.recover), and the lineage of a recovered cluster (membership.spreadLineage). It ignores
// those of a stranger.
func (s *introductionService) Status(ctx context.Context, req *peerpb.StatusRequest) (*peerpb.StatusResponse, error) {
	announces := req.Cluster != "" || req.GoesAlone != ""
	if !announces || s.membership.checkCaller(ctx) != nil {
		return s.report.status(), nil
	}
	s.membership.receiveLineage(ctx, req)
	st := s.report.status()
	if s.membership.handleRecoveryClaim(req.GoesAlone) {
		st.Former = st.Cluster // report the recovery that is about to happen
	}
	return st, nil
}

func (s *introductionService) Form(ctx context.Context, req *peerpb.FormRequest) (*peerpb.FormResponse, error) {
	if err := s.membership.admitBootstrap(ctx, req); err != nil {
		return nil, toStatus(err)
	}
	if err := s.membership.acceptBootstrap(req); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.FormResponse{}, nil
}

func (s *introductionService) Join(ctx context.Context, req *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	if err := s.membership.quorum.checkFence(ctx); err != nil { // saves repeating the slow checks
		return nil, toStatus(err)
	}
	if err := s.membership.admitAddress(ctx, serverID(req.Node, req.Instance), req.Address); err != nil {
		return nil, toStatus(err)
	}
	if err := s.membership.acceptJoin(ctx, req); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.JoinResponse{Cluster: s.membership.store.ClusterID()}, nil
}

func (s *introductionService) Relocate(ctx context.Context, req *peerpb.RelocateRequest) (*peerpb.RelocateResponse, error) {
	if own := s.membership.store.ClusterID(); req.Cluster != own {
		return nil, toStatus(fmt.Errorf("%w: this is cluster %s, not %q", ErrRejected, own, req.Cluster))
	}
	if err := s.membership.admitAddress(ctx, raft.ServerID(req.Server), req.Address); err != nil {
		return nil, toStatus(err)
	}
	if err := s.membership.acceptMove(ctx, raft.ServerID(req.Server), req.Address); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.RelocateResponse{}, nil
}

func (s *introductionService) Invite(ctx context.Context, req *peerpb.InviteRequest) (*peerpb.InviteResponse, error) {
	// A waiting node knows no address that could confirm the caller. A stranger that it had followed once would keep its
	// access after an operator has added the node.
	if denial := s.membership.checkCaller(ctx); denial != nil {
		return nil, toStatus(fmt.Errorf("%w: %w; list it there on the new member, or start that with --join=%s, and repeat `nsqctl cluster add`",
			ErrRejected, denial, req.Via))
	}
	if err := s.membership.acceptInvite(ctx, req); err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.InviteResponse{}, nil
}

func (s *introductionService) Belongs(ctx context.Context, req *peerpb.BelongsRequest) (*peerpb.BelongsResponse, error) {
	out, err := s.membership.checkMembership(ctx, req.Cluster, raft.ServerID(req.Server))
	if err != nil {
		return nil, toStatus(err)
	}
	return &peerpb.BelongsResponse{Out: out}, nil
}

// toStatus converts the errors that remote callers distinguish into gRPC status codes.
func toStatus(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNotLeader):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.Is(err, ErrRejected):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.As(err, new(Conflict)):
		return status.Error(codes.OutOfRange, err.Error())
	case errors.As(err, new(staleFence)): // only sendFenced receives it
		return status.Error(codes.AlreadyExists, err.Error())
	case errors.Is(err, errDiverged):
		return status.Error(codes.DataLoss, err.Error())
	default:
		return status.Error(codes.Aborted, err.Error())
	}
}

// fromStatus is the inverse of toStatus. Any other failure, such as a timeout or a closed connection, becomes
// ErrUnknown, because the peer may have carried out the request.
func fromStatus(err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.FailedPrecondition:
		return fmt.Errorf("%w: %s", ErrNotLeader, status.Convert(err).Message())
	case codes.InvalidArgument, codes.Unimplemented: // a retry cannot succeed
		return fmt.Errorf("%w: %s", ErrRejected, status.Convert(err).Message())
	case codes.OutOfRange:
		return Conflict(status.Convert(err).Message())
	case codes.DataLoss:
		return errDiverged
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}
