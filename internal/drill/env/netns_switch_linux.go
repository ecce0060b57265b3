package env

import (
	"container/heap"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	ethernetHeader = 14 // bytes
	maxFrame       = 64 << 10
	maxDelayed     = 8 << 10 // queued frames; more are dropped, as in a real switch
)

// A packetSwitch forwards Ethernet frames between members. It drops or delays them according
// to the effect of each path.
type packetSwitch struct {
	ports []*port
	wake  chan struct{}

	mu      sync.Mutex
	effects map[path]effect
	routes  map[path]*route
	delayed frames
}

// A port is where one node is connected.
type port struct {
	name string
	mac  net.HardwareAddr
	tap  *os.File
}

// A route holds the counters and scheduling state of one path.
type route struct {
	counts
	sent, delivered uint64    // sequence numbers: last sent, highest delivered
	due             time.Time // delivery time of the last in-order frame
	free            time.Time // when a rate-limited link becomes idle
}

// longestQueue is the maximum queueing delay on a rate-limited link. Frames that would wait
// longer are dropped, which makes TCP slow down.
const longestQueue = 500 * time.Millisecond

// leave reserves the link for a frame and returns its queueing and transmission time at rate
// bits per second. ok is false if the queue is full and the frame is dropped.
func (r *route) leave(now time.Time, bytes, rate int) (d time.Duration, ok bool) {
	if rate == 0 {
		return 0, true
	}
	if r.free.Before(now) {
		r.free = now
	}
	if r.free.Sub(now) > longestQueue {
		return 0, false
	}
	r.free = r.free.Add(time.Duration(bytes) * 8 * time.Second / time.Duration(rate))
	return r.free.Sub(now), true
}

// A frame is an Ethernet frame in transit.
type frame struct {
	to     *port
	route  *route
	number uint64
	due    time.Time
	bytes  []byte
	late   bool
}

// frames is a min-heap ordered by due time.
type frames []frame

func (f frames) Len() int           { return len(f) }
func (f frames) Less(i, j int) bool { return f[i].due.Before(f[j].due) }
func (f frames) Swap(i, j int)      { f[i], f[j] = f[j], f[i] }
func (f *frames) Push(x any)        { *f = append(*f, x.(frame)) }
func (f *frames) Pop() any {
	last := (*f)[len(*f)-1]
	(*f)[len(*f)-1] = frame{}
	*f = (*f)[:len(*f)-1]
	return last
}

// start starts the forwarding goroutines, which run until the process exits.
func (s *packetSwitch) start() {
	for _, p := range s.ports {
		go s.read(p)
	}
	go s.deliver()
}

// set replaces the effects for all later frames.
func (s *packetSwitch) set(effects map[path]effect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.effects = effects
}

func (s *packetSwitch) counts(p path) counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of(p).counts
}

// of returns the route of p, creating it if needed. s.mu must be held.
func (s *packetSwitch) of(p path) *route {
	r := s.routes[p]
	if r == nil {
		r = new(route)
		s.routes[p] = r
	}
	return r
}

// read forwards the frames that one member sends.
func (s *packetSwitch) read(from *port) {
	buf := make([]byte, maxFrame)
	for {
		n, err := from.tap.Read(buf)
		if err != nil {
			return // the namespace was removed
		}
		if n < ethernetHeader || binary.BigEndian.Uint16(buf[12:]) != unix.ETH_P_IP {
			continue // members use only IPv4 and need no ARP
		}
		for _, to := range s.ports {
			if string(to.mac) == string(buf[:6]) {
				s.send(from, to, buf[:n])
			}
		}
	}
}

// send drops, delays or delivers one frame.
func (s *packetSwitch) send(from, to *port, b []byte) {
	now := time.Now()
	s.mu.Lock()
	p := path{from.name, to.name}
	e := s.effects[p]
	r := s.of(p)
	r.sent++
	f := frame{to: to, route: r, number: r.sent, due: now}

	hit := func(percent int) bool { return percent > 0 && rand.IntN(100) < percent }
	queued, fits := r.leave(now, len(b), e.Rate)
	passes := false
	switch {
	case e.drops(b[ethernetHeader:]):
		r.Stopped++
	case hit(e.Loss), !fits:
		r.Lost++
	default:
		passes = true
		f.due = f.due.Add(queued + e.late())
		f.late = e.Delay > 0 || queued > 0
		if hit(e.Reorder) {
			f.due = f.due.Add(e.Behind)
		} else if f.due.Before(r.due) {
			f.due = r.due // jitter must not reorder frames
		} else {
			r.due = f.due
		}
	}

	direct := !f.due.After(now)
	if passes && !direct {
		f.bytes = append([]byte(nil), b...)
		s.hold(f)
	}
	s.mu.Unlock()

	if passes && direct {
		s.arrive(f, b)
	}
}

// drops reports whether e blocks the given IPv4 packet.
func (e effect) drops(packet []byte) bool {
	return e.Cut || (e.NoLarge && len(packet) >= largePacket) || (e.NoConnections && tcpDestination(packet) == raftPort)
}

// tcpDestination returns the destination port of an IPv4 packet, or 0 if it is not TCP.
func tcpDestination(packet []byte) uint16 {
	const minHeader, protocol = 20, 9
	if len(packet) < minHeader || packet[protocol] != unix.IPPROTO_TCP {
		return 0
	}
	tcp := int(packet[0]&0x0f) * 4
	if len(packet) < tcp+4 {
		return 0
	}
	return binary.BigEndian.Uint16(packet[tcp+2:])
}

// late returns the delay for one frame, including random jitter.
func (e effect) late() time.Duration {
	d := e.Delay
	if e.Jitter > 0 {
		d += rand.N(2*e.Jitter) - e.Jitter
	}
	return max(0, d)
}

// hold queues f until it is due, or drops it if the queue is full. s.mu must be held.
func (s *packetSwitch) hold(f frame) {
	if len(s.delayed) >= maxDelayed {
		f.route.Lost++
		return
	}
	heap.Push(&s.delayed, f)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// deliver delivers queued frames when they are due.
func (s *packetSwitch) deliver() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		f, next := s.next()
		if f.to != nil {
			s.arrive(f, f.bytes)
			continue
		}
		timer.Reset(next)
		select {
		case <-timer.C:
		case <-s.wake:
		}
	}
}

// next removes and returns a due frame. If there is none, it returns how long to wait.
func (s *packetSwitch) next() (f frame, in time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.delayed) == 0 {
		return frame{}, time.Hour
	}
	in = time.Until(s.delayed[0].due)
	if in > 0 {
		return frame{}, in
	}
	return heap.Pop(&s.delayed).(frame), 0
}

// arrive writes a frame to its destination. A failed write counts as a lost frame.
func (s *packetSwitch) arrive(f frame, b []byte) {
	_, err := f.to.tap.Write(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := f.route
	if err != nil {
		r.Lost++
		return
	}
	r.Passed++
	r.Bytes += uint64(len(b))
	if f.late {
		r.Late++
	}
	if f.number < r.delivered {
		r.Overtaken++
	}
	r.delivered = max(r.delivered, f.number)
}
