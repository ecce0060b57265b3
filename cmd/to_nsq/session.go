package main

import (
	"log"
	"sync"
	"sync/atomic"

	"github.com/nsqio/go-nsq"
)

// A session is one TCP connection to an nsqd, with one command outstanding at a time. Unlike an
// nsq.Producer, it can send any command, returns the response, and never reconnects unnoticed.
// Only close may be called concurrently with other methods.
//
// It implements nsq.ConnDelegate. go-nsq answers the heartbeats.
type session struct {
	conn      *nsq.Conn
	responses chan response // has a capacity of one
	broken    atomic.Bool   // a read or a write has failed
	ended     chan struct{} // closed when no further response is awaited
	end       func()        // closes ended once
}

// A response is the payload of a response frame, or an error frame as an nsq.ErrProtocol.
type response struct {
	data []byte
	err  error
}

// dial connects to an nsqd, and negotiates TLS, compression and authentication. If log is nil, it logs to
// config.Logger.
func dial(addr string, config *nsq.Config, log *log.Logger) (*session, error) {
	s := &session{responses: make(chan response, 1), ended: make(chan struct{})}
	s.end = sync.OnceFunc(func() { close(s.ended) })
	s.conn = nsq.NewConn(addr, config, s)
	if log != nil {
		s.conn.SetLogger(log, nsq.LogLevelInfo, "") //nolint:staticcheck // Config.Logger would change the log lines of upstream NSQ
	}

	if _, err := s.conn.Connect(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// do sends a command and returns the result of await.
func (s *session) do(command *nsq.Command) ([]byte, error) {
	s.conn.WriteCommand(command) // a failure ends the session, but an error frame may still explain it
	return s.await()
}

// await returns the next response, or nsq.ErrNotConnected if the session ends without one.
func (s *session) await() ([]byte, error) {
	select {
	case r := <-s.responses:
		return r.data, r.err
	case <-s.ended:
	}

	select {
	case r := <-s.responses:
		return r.data, r.err
	default:
		return nil, nsq.ErrNotConnected
	}
}

// usable reports whether an idle session can send a command. nsqd sends an unrequested error frame
// only before it closes the connection.
func (s *session) usable() bool { return !s.broken.Load() && len(s.responses) == 0 }

// close unblocks await. go-nsq closes the socket in the background, as it does for an nsq.Producer.
func (s *session) close() {
	s.conn.Close()
	s.end()
}

func (s *session) deliver(r response) {
	select {
	case s.responses <- r:
	default: // no command awaits a second frame
	}
}

func (s *session) OnResponse(_ *nsq.Conn, data []byte) { s.deliver(response{data: data}) }

func (s *session) OnError(_ *nsq.Conn, frame []byte) {
	s.deliver(response{err: nsq.ErrProtocol{Reason: string(frame)}})
}

func (s *session) OnIOError(*nsq.Conn, error) {
	s.broken.Store(true)
	s.conn.Close()
}

func (s *session) OnClose(*nsq.Conn)                       { s.end() }
func (*session) OnHeartbeat(*nsq.Conn)                     {}
func (*session) OnMessage(*nsq.Conn, *nsq.Message)         {}
func (*session) OnMessageFinished(*nsq.Conn, *nsq.Message) {}
func (*session) OnMessageRequeued(*nsq.Conn, *nsq.Message) {}
func (*session) OnBackoff(*nsq.Conn)                       {}
func (*session) OnContinue(*nsq.Conn)                      {}
func (*session) OnResume(*nsq.Conn)                        {}
