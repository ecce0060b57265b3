package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"
)

// The layout of a message frame: size, frame type, timestamp, attempts, ID and body.
const (
	timestampAt = 8
	attemptsAt  = 16
	idAt        = 18
	bodyAt      = 34

	maxBareBody = 1 << 20
)

// As in nsqd, the writes to a consumer with busyInFlight unfinished messages are busyWriteGap apart.
const (
	busyInFlight = 4
	busyWriteGap = time.Millisecond
)

type messageID [bodyAt - idAt]byte

// A bareNSQD does the least work with which an ordinary Go server can pass single PUBs to a go-nsq
// consumer. It has one queue, and holds a message only until its FIN. It has no topics, files,
// timeouts, heartbeats or statistics, and does not requeue the messages of a closed connection.
type bareNSQD struct {
	mu       sync.Mutex
	serial   uint64
	waiting  [][]byte // frames that no RDY count has admitted yet
	free     [][]byte // finished frames, for reuse
	consumer *bareConsumer
}

// A bareConsumer is the connection that subscribed last. The mutex of the bareNSQD guards it.
type bareConsumer struct {
	ready    int
	inFlight map[messageID][]byte
	out      []byte        // frames for the next write
	wake     chan struct{} // signals that out is not empty
}

// serve serves l until it is closed and all clients have disconnected.
func (s *bareNSQD) serve(l net.Listener) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		clients.Go(func() { s.serveClient(conn) }) // after an error, the client sees a closed connection
	}
}

// serveClient executes the commands of one connection until an error occurs.
func (s *bareNSQD) serveClient(conn net.Conn) error {
	c := &bareConsumer{inFlight: make(map[messageID][]byte), wake: make(chan struct{}, 1)}
	var writer sync.WaitGroup
	writer.Go(func() { s.write(conn, c) })
	defer func() {
		conn.Close()
		s.update(func() {
			if s.consumer == c {
				s.consumer = nil
			}
		})
		close(c.wake)
		writer.Wait()
	}()

	r := bufio.NewReaderSize(conn, 16<<10)
	if _, err := r.Discard(len("  V2")); err != nil {
		return err
	}
	ok := responseFrame("OK")
	var frame []byte
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		command, args, _ := bytes.Cut(line[:len(line)-1], []byte(" "))
		var response []byte
		switch string(command) {
		case "IDENTIFY":
			frame, err = readFrame(r, frame)
			response = ok
			// go-nsq buffers its reads and writes only after a negotiation.
			if bytes.Contains(frame, []byte(`"feature_negotiation":true`)) {
				response = responseFrame(`{"max_rdy_count":2500}`)
			}
		case "PUB":
			if frame, err = readFrame(r, frame); err == nil {
				frame = s.publish(frame)
			}
			response = ok
		case "SUB":
			s.update(func() { s.consumer = c })
			response = ok
		case "RDY":
			s.update(func() { c.ready, err = strconv.Atoi(string(args)) })
		case "FIN":
			s.release(c, args, &s.free)
		case "REQ":
			s.release(c, args, &s.waiting)
		case "CLS":
			s.update(func() { c.ready = 0 })
			response = responseFrame("CLOSE_WAIT")
		case "NOP":
		default:
			err = fmt.Errorf("unknown command %q", command)
		}
		if err == nil && response != nil {
			_, err = conn.Write(response)
		}
		if err != nil {
			return err
		}
	}
}

func responseFrame(text string) []byte {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(text)))
	return append(binary.BigEndian.AppendUint32(frame, frameResponse), text...)
}

// readFrame reads the body of a command into a message frame, reusing the given buffer.
func readFrame(r *bufio.Reader, frame []byte) ([]byte, error) {
	head, err := r.Peek(4)
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head)
	if size > maxBareBody {
		return nil, fmt.Errorf("body of %d bytes is too large", size)
	}
	r.Discard(len(head)) // cannot fail after Peek
	frame = slices.Grow(frame[:0], bodyAt+int(size))[:bodyAt+size]
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	binary.BigEndian.PutUint32(frame[4:], frameMessage)
	binary.BigEndian.PutUint64(frame[timestampAt:], uint64(time.Now().UnixNano()))
	binary.BigEndian.PutUint16(frame[attemptsAt:], 0)
	_, err = io.ReadFull(r, frame[bodyAt:])
	return frame, err
}

// publish takes ownership of frame and queues it. It returns a buffer for the next frame, or nil.
func (s *bareNSQD) publish(frame []byte) (spare []byte) {
	s.update(func() {
		s.serial++
		var serial [8]byte
		binary.BigEndian.PutUint64(serial[:], s.serial)
		hex.Encode(frame[idAt:], serial[:])
		s.waiting = append(s.waiting, frame)
		if last := len(s.free) - 1; last >= 0 {
			spare, s.free = s.free[last], s.free[:last]
		}
	})
	return spare
}

// release moves the message whose ID starts args from c to the given list.
func (s *bareNSQD) release(c *bareConsumer, args []byte, to *[][]byte) {
	var id messageID
	copy(id[:], args)
	s.update(func() {
		if frame, ok := c.inFlight[id]; ok {
			delete(c.inFlight, id)
			*to = append(*to, frame)
		}
	})
}

// update calls change with the mutex held, and then delivers the messages that the RDY count admits.
func (s *bareNSQD) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	c := s.consumer
	if c == nil {
		return
	}
	n := min(len(s.waiting), c.ready-len(c.inFlight))
	if n <= 0 {
		return
	}
	if len(c.out) == 0 {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
	for _, frame := range s.waiting[:n] {
		binary.BigEndian.PutUint16(frame[attemptsAt:], binary.BigEndian.Uint16(frame[attemptsAt:])+1)
		c.inFlight[messageID(frame[idAt:])] = frame
		c.out = append(c.out, frame...)
	}
	if n == len(s.waiting) {
		s.waiting = s.waiting[:0]
	} else {
		s.waiting = s.waiting[n:]
	}
}

// write sends all frames that have gathered since its previous write, until c.wake is closed.
func (s *bareNSQD) write(conn net.Conn, c *bareConsumer) {
	var out []byte
	for range c.wake {
		s.mu.Lock()
		out, c.out = c.out, out[:0]
		busy := len(c.inFlight) >= busyInFlight
		s.mu.Unlock()
		if _, err := conn.Write(out); err != nil {
			return
		}
		if busy {
			time.Sleep(busyWriteGap)
		}
	}
}
