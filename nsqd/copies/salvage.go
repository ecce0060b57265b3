package copies

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"nsqraft/internal/fsutil"
)

const (
	// salvageInfix follows a primary's ID in the name of a directory that waits for Salvage.
	salvageInfix = ".salvage."
	// resentFile, in that directory, lists the messages that the primary resent or finished:
	// a CRC-32, and for each queue its name, a count and that many groups of an idSet.
	resentFile = "resent"
)

// setAside moves an older copy out of the replica store. It may hold messages that the primary
// has lost. Reading it can take longer than the primary waits, so that is left to Salvage.
func (s *shelf) setAside(folder int) error {
	dir := s.path(folder)
	b := make([]byte, 4)
	for name, q := range s.queues {
		b = binary.BigEndian.AppendUint32(appendName(b, name), uint32(len(q.unfinished.groups)+len(q.early.groups)))
		b = q.early.appendGroups(q.unfinished.appendGroups(b))
	}
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	if err := fsutil.WriteFile(filepath.Join(dir, resentFile), b); err != nil {
		return err
	}
	return os.Rename(dir, s.dir+salvageInfix+rand.Text())
}

// readResent returns the IDs in resentFile by queue, or none if the file is unreadable.
func readResent(dir string) map[string]*idSet {
	b, err := os.ReadFile(filepath.Join(dir, resentFile))
	if err != nil || len(b) < 4 || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		return nil
	}
	resent := make(map[string]*idSet)
	for r := (reader{rest: b[4:]}); len(r.rest) > 0 && !r.bad; {
		name := r.name()
		ids := newIDSet()
		ids.addGroups(r.take(int(r.number(4)) * groupSize))
		resent[name] = ids
	}
	return resent
}

// Salvaging reports whether any copy waits for Salvage.
func (k *Keeper) Salvaging() bool { return len(k.salvageDirs()) > 0 }

func (k *Keeper) salvageDirs() (dirs []string) {
	entries, _ := os.ReadDir(k.dir) // OpenKeeper has reported an unreadable directory
	for _, e := range entries {
		if id, _, ok := strings.Cut(e.Name(), salvageInfix); ok && ValidOwner(id) {
			dirs = append(dirs, filepath.Join(k.dir, e.Name()))
		}
	}
	return dirs
}

// Salvage passes to give the messages that a primary may have lost: those it neither resent
// nor reported finished. give must store them durably. After an error the next call continues.
// Calls must not overlap.
func (k *Keeper) Salvage(give func(queue string, messages []Message) error) (given int, err error) {
	for _, dir := range k.salvageDirs() {
		errDir := k.salvage(dir, func(queue string, messages []Message) error {
			err := give(queue, messages)
			if err == nil {
				given += len(messages)
			}
			return err
		})
		if errDir == nil {
			errDir = os.RemoveAll(dir)
		}
		if errDir != nil {
			err = errors.Join(err, fmt.Errorf("salvage %s: %w", dir, errDir))
		}
	}
	return given, err
}

func (k *Keeper) salvage(dir string, give func(queue string, messages []Message) error) error {
	names, err := queueNames(dir)
	if err != nil {
		return err
	}
	queues, err := reopen(dir, k.options)
	if err != nil {
		return err
	}
	defer func() {
		for _, q := range queues {
			q.close() // best effort
		}
	}()

	resent := readResent(dir)
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		q := queues[name]
		skip := resent[name]
		if skip == nil {
			skip = newIDSet()
		}
		begin := sync.OnceValue(func() error { return k.beginTopic(topicOf(name), names) })
		if q.unfinished == nil || !skip.hasAll(q.unfinished) {
			_, err = q.take(func(messages []Message) error {
				missing := slices.DeleteFunc(slices.Clone(messages), func(m Message) bool { return skip.has(m.ID) })
				if len(missing) == 0 {
					return nil
				}
				if err := begin(); err != nil {
					return err
				}
				return give(name, missing)
			})
		}
		if err != nil {
			return err
		}

		delete(queues, name)
		if err := q.disk.Delete(); err != nil {
			return err
		}
	}
	return nil
}

// beginTopic calls Begin with the queues of one topic.
func (k *Keeper) beginTopic(topic string, queues []string) error {
	if k.Begin == nil {
		return nil
	}
	return k.Begin(slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return topicOf(q) != topic }))
}

func topicOf(queue string) string {
	topic, _, _ := strings.Cut(queue, ":")
	return topic
}
