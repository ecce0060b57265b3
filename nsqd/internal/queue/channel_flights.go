package queue

// flights holds a channel's in-flight messages, in one list per distinct message timeout. Expired
// messages can therefore be found without visiting every consumer. The zero value is empty.
//
// Invariant: count is the number of messages in the lists, unloaded counts those without a body, and bytes is
// the size of the other bodies.
type flights struct {
	count, unloaded int
	bytes           int64
	lists           map[int64]*flightList // by timeout
}

// join returns the list for a consumer with the given timeout. The consumer must later call leave.
func (f *flights) join(timeout int64) *flightList {
	l := f.lists[timeout]
	if l == nil {
		l = &flightList{timeout: timeout}
		if f.lists == nil {
			f.lists = make(map[int64]*flightList)
		}
		f.lists[timeout] = l
	}
	l.consumers++
	return l
}

func (f *flights) leave(l *flightList) {
	l.consumers--
	f.dropIfUnused(l)
}

// add records the message as in flight to m.consumer.
func (f *flights) add(m *Message) {
	m.consumer.flightList.insert(m)
	f.tally(m, 1)
}

// tally adds the message to the totals n times.
func (f *flights) tally(m *Message, n int) {
	f.count += n
	f.bytes += int64(n * len(m.Body))
	if m.unloaded() {
		f.unloaded += n
	}
}

// reload gives an unloaded message its body, which has an allocation of its own.
func (f *flights) reload(m *Message, body []byte) {
	f.tally(m, -1)
	m.Body, m.unloadedSize, m.ownsBody = body, 0, true
	f.tally(m, 1)
}

func (f *flights) remove(m *Message) {
	m.consumer.flightList.remove(m)
	f.tally(m, -1)
	f.dropIfUnused(m.consumer.flightList)
}

// dropIfUnused drops the list if it has neither consumers nor messages.
func (f *flights) dropIfUnused(l *flightList) {
	if l.consumers == 0 && l.first == nil {
		delete(f.lists, l.timeout)
	}
}

func (f *flights) all() []*Message {
	messages := make([]*Message, 0, f.count)
	for _, l := range f.lists {
		for m := l.first; m != nil; m = m.next {
			messages = append(messages, m)
		}
	}
	return messages
}

// A flightList is a linked list of in-flight messages with the same timeout, ordered by deadline. A
// new message therefore nearly always belongs at the end.
type flightList struct {
	timeout     int64
	consumers   int // subscribed consumers that use the list
	first, last *Message
}

func (l *flightList) insert(m *Message) {
	after := l.last
	for after != nil && after.due > m.due {
		after = after.prev
	}
	m.prev = after
	if after == nil {
		m.next, l.first = l.first, m
	} else {
		m.next, after.next = after.next, m
	}
	if m.next == nil {
		l.last = m
	} else {
		m.next.prev = m
	}
}

func (l *flightList) remove(m *Message) {
	if m.prev == nil {
		l.first = m.next
	} else {
		m.prev.next = m.next
	}
	if m.next == nil {
		l.last = m.prev
	} else {
		m.next.prev = m.prev
	}
	m.prev, m.next = nil, nil
}
