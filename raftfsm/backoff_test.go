package raftfsm

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowServerGetsTimeToAnswerAPing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for took, want := range map[time.Duration]time.Duration{0: doubtSilence, time.Second: doubtSilence + 3*time.Second, time.Minute: doubtMost} {
			ours, server := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, server) }()
			s, began := &session{conn: ours}, time.Now()
			s.took.Store(int64(took))
			s.ping()
			if _, err := ours.Read(make([]byte, 1)); err == nil || time.Since(began) != want {
				t.Errorf("after an answer in %v: gave up after %v, want %v (%v)", took, time.Since(began), want, err)
			}
			_ = ours.Close()
		}
	})
}
