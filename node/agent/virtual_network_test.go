package agent

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// This file is how a life reaches the log and its peers.

var errNoAnswer = errors.New("no answer")

func (l *life) connected() bool { return l.ctx.Err() == nil && l.cutOff.Load() == nil }

// reachLeader takes its time to fail, as a network does.
func (l *life) reachLeader(ctx context.Context) error {
	if l.connected() {
		return ctx.Err()
	}
	wait.For(ctx, time.Second, l.ctx.Done())
	return errNoAnswer
}

func (l *life) leader() string {
	if l.connected() {
		return "leader"
	}
	return ""
}

func (l *life) State() *state.State {
	if last := l.cutOff.Load(); last != nil {
		return last
	}
	return l.site.state()
}

func (l *life) Watch() (<-chan struct{}, func()) { return l.site.news.watch() }

func (l *life) Read(ctx context.Context) (*state.State, error) {
	if err := l.reachLeader(ctx); err != nil {
		return nil, err
	}
	return l.State(), nil
}

func (l *life) Wait(ctx context.Context, index uint64) (*state.State, error) {
	changed, stop := l.Watch()
	defer stop()
	for l.State().Index < index {
		if err := errors.Join(ctx.Err(), l.ctx.Err()); err != nil {
			return nil, err
		}
		wait.Until(ctx, time.Time{}, changed, l.ctx.Done())
	}
	return l.State(), nil
}

func (l *life) Propose(ctx context.Context, cmds ...state.Command) (results []state.Result, err error) {
	err = l.message(describeEntry(l.State(), cmds), func() error {
		if err := l.reachLeader(ctx); err != nil {
			return err
		}
		results = l.site.apply(cmds...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

func (l *life) askLease(ctx context.Context, epoch uint64) error {
	s, err := l.Read(ctx)
	if err != nil {
		return err
	}
	if why := reconcile.CanLease(s, l.id, epoch); why != "" {
		return errors.New(why)
	}
	return nil
}

func (l *life) probe(_ context.Context, node string) error {
	if l.connected() && l.site.machine(node).answers() {
		return nil
	}
	return errNoAnswer
}

func (l *life) fetch(ctx context.Context, tree string, opts snapshotstore.FetchOptions) error {
	id, err := snapshotstore.ParseID(tree)
	if err != nil {
		return err
	}
	if whole, err := l.store.HasTree(ctx, id); err == nil && whole {
		return nil
	}
	isAway := func(x state.Copy) bool { return x.Snapshot.ID == tree && !x.InReach }
	if copies := l.State().AllCopies(""); slices.ContainsFunc(copies, isAway) && !copies.Reaches(tree) {
		return errNoAnswer // no step: it is tried for as long as the holders are down
	}
	fetch := func() error {
		var sources []snapshotstore.Source
		for _, m := range l.site.machines {
			if m != l.machine && l.probe(ctx, m.id) == nil {
				sources = append(sources, m)
			}
		}
		return l.store.Fetch(ctx, id, sources, opts)
	}
	if isFacts := opts.Name == ""; isFacts { // they follow their snapshot at once
		return fetch()
	}
	return l.message("fetch", fetch)
}

func (m *machine) String() string { return m.name }

func (m *machine) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	var frames bytes.Buffer
	return io.NopCloser(&frames), m.store.SendObjects(ctx, &frames, ids)
}

// servePeers answers the calls that agents make of each other. Each has a connection of its own, so that dial sees it.
func (l *life) servePeers() {
	admit := func(context.Context, string, string) error { return nil }
	gate := rpc.Gate{Holder: admit, User: admit, Manager: func(context.Context) error { return nil },
		Refuse: func(w http.ResponseWriter, err error) { http.Error(w, err.Error(), http.StatusConflict) }}
	calls, bulk := gate.Mux([]rpc.Handler{
		rpc.ServeEncoded(rpc.Ahead, l.HandleAhead),
		rpc.Serve(rpc.Cut, l.Groups.HandleCut),
		rpc.Serve(rpc.Meet, l.Groups.HandleMeet),
		rpc.ServeEncoded(rpc.Warm, l.HandleWarm),
		rpc.Serve(rpc.SurveyOwnFiles, func(ctx context.Context, q rpc.OwnFilesRequest) (rpc.OwnFilesSurvey, error) {
			return l.SurveyOwnFiles(ctx, ctx.Value(callerConn{}).(callerConn).node, q)
		}),
		rpc.ServeStream(rpc.OwnFiles, func(ctx context.Context, w http.ResponseWriter, q rpc.OwnFilesRequest) error {
			return l.SendOwnFiles(ctx, ctx.Value(callerConn{}).(callerConn).node, w, q)
		}),
	}, nil)
	calls.(*http.ServeMux).Handle(rpc.OwnFiles.Pattern, bulk)
	server := &http.Server{Handler: calls, BaseContext: func(net.Listener) context.Context { return l.ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, callerConn{}, c) }}
	server.SetKeepAlivesEnabled(false)
	l.callers = pipeListener{make(chan net.Conn), l.ctx.Done()}
	l.work.Go(func() { _ = server.Serve(l.callers) }) // it ends with the life
}

func (l *life) dial(ctx context.Context, node string, _ mesh.Proto) (net.Conn, error) {
	other := l.site.machine(node).agent.Load()
	if err := l.probe(ctx, node); err != nil {
		return nil, err
	}
	ours, theirs := net.Pipe()
	context.AfterFunc(other.ctx, func() { theirs.Close() })
	other.callers.conns <- callerConn{theirs, l.cfg.Node}
	return ours, nil
}

type callerConn struct {
	net.Conn
	node string
}

type pipeListener struct {
	conns  chan net.Conn
	closed <-chan struct{}
}

func (pipeListener) Addr() net.Addr { return &net.UnixAddr{} }
func (pipeListener) Close() error   { return nil }

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// broadcast tells its watchers that something has changed.
type broadcast struct{ watchers sync.Map }

func (b *broadcast) watch() (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	b.watchers.Store(c, nil)
	return c, func() { b.watchers.Delete(c) }
}

func (b *broadcast) send() {
	for c := range b.watchers.Range {
		select {
		case c.(chan struct{}) <- struct{}{}:
		default:
		}
	}
}
