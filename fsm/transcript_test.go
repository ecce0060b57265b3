package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm/fsmpb"
)

var update = flag.Bool("update", false, "rewrite the expectations in testdata")

// TestTranscripts replays the transcripts in testdata/*.txt. A transcript consists of blocks, which
// are separated by empty lines. Each block has a command, "----" and the expected output:
//
//	apply NODE/EPOCH SEQUENCE [time=DURATION] [term=TERM]   a batch of the mutations on the lines after it
//	barrier [term=TERM]                                     an empty batch without a writer
//	leader [term=TERM]                                      a batch without a writer
//	show [WORD...]                                          the registry, or its lines that begin with one of the words
//	restart                                                 continues with a registry restored from a snapshot
//
// The reference model applies the same batches, and must agree.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("transcripts: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s := &transcript{t: t, registry: New(), model: newModel(), term: 1}
			var updated []string
			for _, block := range strings.Split(strings.TrimSpace(string(text)), "\n\n") {
				commands, want, _ := strings.Cut(block, "\n----")
				if got := s.run(commands); got != "" {
					commands += "\n----\n" + strings.TrimSuffix(got, "\n")
					if got, want := strings.TrimSpace(got), strings.TrimSpace(want); got != want && !*update {
						t.Errorf("%s\ngot\n%s\nwant\n%s", commands, got, want)
					}
				}
				updated = append(updated, commands)
			}
			if *update {
				if err := os.WriteFile(file, []byte(strings.Join(updated, "\n\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

type transcript struct {
	t        *testing.T
	registry *Registry
	model    *model
	index    uint64
	term     uint64
}

// run executes one block and returns its output. A block that has only comments has no output.
func (s *transcript) run(block string) string {
	s.t.Helper()
	var lines [][]string
	for line := range strings.Lines(block) {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(fields[0], "#") {
			lines = append(lines, fields)
		}
	}
	if len(lines) == 0 {
		return ""
	}
	command, args := lines[0][0], lines[0][1:]
	switch command {
	case "apply":
		b := &fsmpb.Batch{Sequence: s.number(args[1])}
		b.Writer, b.Epoch = s.incarnation(args[0])
		return s.apply(b, args[2:], lines[1:])
	case "barrier", "leader":
		return s.apply(&fsmpb.Batch{}, args, lines[1:])
	case "show":
		return s.show(args)
	case "restart":
		restored := New()
		if err := restored.Restore(bytes.NewReader(snapshotOf(s.t, s.registry.View()))); err != nil {
			s.t.Fatal(err)
		}
		if restored.View().Hash() != s.registry.View().Hash() {
			s.t.Fatalf("%s\nthe hash has changed", block)
		}
		s.registry = restored
		return "the same hash\n"
	}
	s.t.Fatalf("no such command: %s", command)
	return ""
}

func (s *transcript) apply(b *fsmpb.Batch, options []string, mutations [][]string) string {
	s.t.Helper()
	for _, o := range options {
		switch name, value, _ := strings.Cut(o, "="); name {
		case "time":
			b.Time = s.duration(value)
		case "term":
			s.term = s.number(value)
		default:
			s.t.Fatalf("no such option: %s", o)
		}
	}
	for _, fields := range mutations {
		b.Mutations = append(b.Mutations, s.mutation(fields))
	}
	s.index++
	out := s.registry.Apply(s.index, s.term, b)
	if want := s.model.apply(s.index, s.term, b); !reflect.DeepEqual(out, want) {
		s.t.Errorf("entry %d: %+v, the model has %+v", s.index, out, want)
	}
	if got, want := dumpOf(s.registry.View()), s.model.dump(); !reflect.DeepEqual(got, want) {
		s.t.Errorf("entry %d:\n%vmodel:\n%v", s.index, got, want)
	}
	printed := fmt.Sprintf("entry %d: %v", s.index, out.Status)
	if out.Status == StatusApplied && out.Index != s.index {
		printed += fmt.Sprintf(" at %d", out.Index)
	}
	if len(out.Results) > 0 {
		printed += ":"
		for _, r := range out.Results {
			printed += " " + r.String()
		}
	}
	if b.Writer != "" {
		printed += fmt.Sprintf("; %s is at epoch %d, sequence %d", b.Writer, out.Epoch, out.Sequence)
	}
	return printed + "\n"
}

func (s *transcript) mutation(fields []string) *fsmpb.Mutation {
	s.t.Helper()
	arg := func(i int) string {
		if i < len(fields) {
			return fields[i]
		}
		return ""
	}
	if fence, fenced := strings.CutPrefix(fields[len(fields)-1], "fence="); fenced {
		return Fenced(s.mutation(fields[:len(fields)-1]), s.number(fence))
	}
	switch fields[0] {
	case "enable":
		return EnableLifeCycle()
	case "enable-abandonment":
		return EnableAbandonment()
	case "exit":
		return RecordExit(arg(1))
	case "absent": // ADDRESS INSTANCE
		return UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{Kind: fsmpb.Incident_ABSENCE, Address: arg(1), Instance: arg(2)}}})
	case "keep-name": // TOPIC CHANNEL NSQD FENCE
		return KeepName(arg(1), arg(2), HolderID(s.producer(arg(3), "")), s.number(arg(4)))
	case "expire":
		return ExpireChannel(arg(1), arg(2), time.Unix(0, s.duration(arg(3))))
	case "start-check": // BEFORE REVISION TOPIC CHANNEL...
		var channels []*fsmpb.IdleCheck_Channel
		for _, name := range fields[4:] {
			channels = append(channels, &fsmpb.IdleCheck_Channel{Topic: arg(3), Channel: name})
		}
		return StartIdleCheck(s.number(arg(1)), s.number(arg(2)), channels)
	case "answer-check": // CHECK INSTANCE WAIT...; each channel has one message
		var waits, messages []int64
		for _, wait := range fields[3:] {
			waits, messages = append(waits, s.duration(wait)), append(messages, 1)
		}
		return AnswerIdleCheck(s.number(arg(1)), arg(2), waits, messages)
	case "finish-check": // CHECK CHANNELS
		return finishAll(s.number(arg(1)), int(s.number(arg(2))))
	case "open":
		return OpenSession(s.number(arg(1)), s.producer(arg(2), arg(3)))
	case "register":
		return Register(s.number(arg(1)), arg(2), arg(3))
	case "unregister":
		return Unregister(s.number(arg(1)), arg(2), arg(3))
	case "beside":
		return OpenBeside(s.number(arg(1)), s.producer(arg(2), arg(3)))
	case "withdraw":
		return Withdraw(s.number(arg(1)), arg(2), arg(3))
	case "aside":
		return SetAside(s.number(arg(1)))
	case "gone":
		return EndProducer(ProducerID(s.producer(arg(1), "")))
	case "record":
		return Record(arg(1), []byte(arg(2)))
	case "acknowledge":
		return Acknowledge(arg(1), []byte(arg(2)))
	case "state":
		return SetState(s.number(arg(1)), arg(2))
	case "pause", "unpause":
		return SetPaused(arg(1), arg(2), fields[0] == "pause")
	case "keep", "take":
		return SetCopy(&fsmpb.Copy{Owner: arg(1), Nsqd: arg(2), Keeper: arg(3), Taken: fields[0] == "take"}, s.number(arg(4)))
	case "forget":
		return RemoveCopy(arg(1), s.number(arg(2)))
	case "set":
		return replicaSetAt(arg(1), s.number(arg(2)), s.number(arg(3)))
	case "set-policy": // REVISION TOPIC DEPTH
		p := &fsmpb.Policy{Topic: arg(2), MaxDepth: int64(s.number(arg(3)))}
		return UpdatePolicies(&fsmpb.UpdatePolicies{Before: s.number(arg(1)), Set: []*fsmpb.Policy{p}, Audit: &fsmpb.Record{Id: arg(2) + "=" + arg(3), Entry: []byte("{}")}})
	case "delete-policy": // REVISION TOPIC
		return UpdatePolicies(&fsmpb.UpdatePolicies{Before: s.number(arg(1)), Remove: []*fsmpb.Policy{{Topic: arg(2)}}})
	case "end":
		return EndSession(s.number(arg(1)))
	case "replayed":
		return FinishReplay(s.number(arg(1)))
	case "active", "inactive":
		return SetActive(s.number(arg(1)), fields[0] == "active")
	case "create":
		if arg(2) == "" {
			return CreateTopic(arg(1))
		}
		return CreateChannel(arg(1), arg(2))
	case "delete":
		if arg(2) == "" {
			return DeleteTopic(arg(1))
		}
		return DeleteChannel(arg(1), arg(2))
	case "tombstone":
		return SetTombstone(arg(1), arg(2))
	case "clear":
		return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ClearTombstone{ClearTombstone: &fsmpb.ClearTombstone{
			Topic: arg(1), Producer: ProducerID(s.producer(arg(2), "")), Time: s.duration(arg(3))}}}
	case "orphan":
		m := &fsmpb.OrphanNode{Term: s.number(arg(2))}
		m.Node, m.Epoch = s.incarnation(arg(1))
		return &fsmpb.Mutation{Kind: &fsmpb.Mutation_OrphanNode{OrphanNode: m}}
	case "reclaim":
		m := &fsmpb.ReclaimNode{Term: s.number(arg(2))}
		m.Node, m.Epoch = s.incarnation(arg(1))
		return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ReclaimNode{ReclaimNode: m}}
	case "endnode":
		m := &fsmpb.EndNode{Term: s.number(arg(2))}
		m.Node, m.Epoch = s.incarnation(arg(1))
		if arg(3) != "" {
			m.Limit = uint32(s.number(arg(3)))
		}
		return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EndNode{EndNode: m}}
	}
	s.t.Fatalf("no such mutation: %v", fields)
	return nil
}

// show returns the lines of the registry's dump that begin with one of the words, with the indented
// lines that follow them.
func (s *transcript) show(words []string) string {
	v := s.registry.View()
	lines := dumpOf(v).lines()
	changed := fmt.Sprintf("changed: topics at %d, nodes at %d", v.TopicsChanged(), v.NodesChanged())
	for _, name := range v.TopicNames() {
		changed += fmt.Sprintf(", %s at %d", name, v.Topic(name).Changed())
	}
	lines = append(lines, changed)

	var printed strings.Builder
	wanted := false
	for _, line := range lines {
		if !strings.HasPrefix(line, " ") {
			wanted = len(words) == 0
			for _, w := range words {
				wanted = wanted || strings.HasPrefix(line, w)
			}
		}
		if wanted {
			fmt.Fprintln(&printed, line)
		}
	}
	if printed.Len() == 0 {
		return "none\n"
	}
	return printed.String()
}

// producer parses HOST[:TCP:HTTP][@INSTANCE].
func (s *transcript) producer(address, version string) *fsmpb.Producer {
	s.t.Helper()
	address, instance, _ := strings.Cut(address, "@")
	p := &fsmpb.Producer{BroadcastAddress: address, TcpPort: 4150, HttpPort: 4151, Version: "v1", Instance: instance}
	if parts := strings.Split(address, ":"); len(parts) == 3 {
		p.BroadcastAddress = parts[0]
		p.TcpPort, p.HttpPort = uint32(s.number(parts[1])), uint32(s.number(parts[2]))
	}
	if version != "" {
		p.Version = version
	}
	return p
}

// incarnation parses NODE/EPOCH.
func (s *transcript) incarnation(arg string) (string, uint64) {
	s.t.Helper()
	node, epoch, _ := strings.Cut(arg, "/")
	return node, s.number(epoch)
}

func (s *transcript) number(arg string) uint64 {
	s.t.Helper()
	n, err := strconv.ParseUint(arg, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

func (s *transcript) duration(arg string) int64 {
	s.t.Helper()
	d, err := time.ParseDuration(arg)
	if err != nil {
		s.t.Fatal(err)
	}
	return int64(d)
}
