package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAgentWaitsForItsAddress(t *testing.T) {
	t.Parallel()
	for bind, waits := range map[string]bool{
		"0.0.0.0:7878": false, ":7878": false, "127.0.0.1:7878": false,
		"192.0.2.77:7878": true, "[fe80::1%absent0]:7878": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			defer cancel()
			var log strings.Builder
			n := &Node{cfg: Config{Bind: bind}, log: slog.New(slog.NewTextHandler(&log, nil))}
			err := n.awaitBindAddress(ctx)
			if said := strings.Count(log.String(), "the agent waits"); waits && (said != 2 || !errors.Is(err, context.DeadlineExceeded)) || !waits && (said > 0 || err != nil) {
				t.Errorf("%s: %v\n%s", bind, err, &log)
			}
		})
	}
}

// This test runs in real time, because the resolver keeps a channel for the whole process, which must not belong to a synctest bubble.
func TestAgentWaitsForItsName(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	n := &Node{cfg: Config{Bind: "not..known:7878"}, log: slog.New(slog.DiscardHandler)} // no name server is asked for a name with an empty label
	if err := n.awaitBindAddress(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the agent has not waited: %v", err)
	}
}
