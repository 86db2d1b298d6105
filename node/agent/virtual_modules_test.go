package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/fileset"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func (l *life) openModules(dir paths) modules {
	if isScratch := string(dir) != l.dir; isScratch {
		files := fileset.New(dir.module(types.Fileset))
		return modules{{typ: types.Fileset, Module: files}, {typ: types.Process, Module: files}}
	}
	return modules{
		{typ: types.Fileset, Module: steppedFiles{fileset.New(dir.module(types.Fileset)), l}},
		{typ: types.Process, Module: fakePrograms{steppedFiles{fileset.New(dir.module(types.Process)), l}}, underKeeper: true},
	}
}

// steppedFiles is the real module of filesets, whose operations are steps.
type steppedFiles struct {
	*fileset.Module
	life *life
}

func (m steppedFiles) Start(ctx context.Context, in activate.Instance) error {
	return m.life.step("start "+in.Service, func() error { return m.Module.Start(ctx, in) })
}

func (m steppedFiles) Stop(ctx context.Context, in activate.Instance) error {
	return m.life.step("stop "+in.Service, func() error { return m.Module.Stop(ctx, in) })
}

func (m steppedFiles) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if m.life.site.loadsFail.Load() {
		return syscall.ENOSPC
	}
	return m.life.step("load "+in.Service, func() error { return m.Module.Load(ctx, in, p) })
}

func (m steppedFiles) Delete(ctx context.Context, in activate.Instance) error {
	return m.life.step("delete "+in.Service, func() error { return m.Module.Delete(ctx, in) })
}

func (m steppedFiles) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (p activate.Payload, err error) {
	verb := map[bool]string{false: "dump live ", true: "dump "}[final]
	err = m.life.step(verb+in.Service, func() (err error) {
		p, err = m.Module.Dump(ctx, in, dir, final)
		return err
	})
	return p, err
}

func (m steppedFiles) Locate(ctx context.Context, in activate.Instance, final bool) (p activate.Payload, describe statedir.Describe, err error) {
	if !final && m.life.site.warmCopiesFail.Load() {
		return p, nil, errors.New("no warm copy")
	}
	err = m.life.step("dump live "+in.Service, func() (err error) {
		p, describe, err = m.Module.Locate(ctx, in, final)
		return err
	})
	return p, describe, err
}

// fakePrograms stands in for the module of processes. A program is a start of the fake keeper, and its state is a fileset.
type fakePrograms struct{ steppedFiles }

func (m fakePrograms) Start(ctx context.Context, in activate.Instance) error {
	return m.life.step("start "+in.Service, func() error {
		id := fmt.Sprintf("%s#%d", in.ID, in.Attempt)
		m.endAttempts(in, id)
		if in.Managed {
			if err := m.Module.Start(ctx, in); err != nil {
				return err
			}
		}
		_, err := m.life.keeper.Start(ctx, keeper.Spec{ID: id, Instance: in.ID, LogDir: in.LogDir, LogName: in.LogName(), Leased: in.Exclusive})
		return err
	})
}

func (m fakePrograms) Stop(ctx context.Context, in activate.Instance) error {
	return m.life.step("stop "+in.Service, func() error {
		m.endAttempts(in, "")
		if in.StateDir == "" { // a forgotten program without a state
			return nil
		}
		return m.Module.Stop(ctx, in)
	})
}

func (m fakePrograms) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if err := m.closeIfEnded(ctx, in); err != nil {
		return err
	}
	return m.steppedFiles.Load(ctx, in, p)
}

func (m fakePrograms) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	if err := m.closeIfEnded(ctx, in); err != nil {
		return activate.Payload{}, err
	}
	return m.steppedFiles.Dump(ctx, in, dir, final)
}

func (m fakePrograms) Locate(ctx context.Context, in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	if err := m.closeIfEnded(ctx, in); err != nil {
		return activate.Payload{}, nil, err
	}
	return m.steppedFiles.Locate(ctx, in, final)
}

// Garbage includes the states whose programs have ended without a Stop, as that of the real module does.
func (m fakePrograms) Garbage(ctx context.Context) ([]activate.Instance, error) {
	stopped, err := m.Module.Garbage(ctx)
	if err != nil || m.anyRuns() {
		return stopped, err
	}
	ended, err := m.Activated()
	return append(stopped, ended...), err
}

// closeIfEnded makes up for a difference: a fileset is live until its Stop, a program's state only while that runs.
func (m fakePrograms) closeIfEnded(ctx context.Context, in activate.Instance) error {
	place := statedir.Place(in.StateDir)
	if _, live, err := place.Find(); err != nil || !live || m.anyRuns() {
		return err
	}
	return place.Close(ctx, 0)
}

func (m fakePrograms) anyRuns() bool {
	return slices.ContainsFunc(m.life.keeper.list(), func(st fakeStart) bool { return st.State == keeper.Running })
}

func (m fakePrograms) endAttempts(in activate.Instance, but string) {
	for _, st := range m.life.keeper.list() {
		if st.spec.Instance == in.ID && st.ID != but {
			m.life.keeper.end(st.ID)
		}
	}
}

func (m fakePrograms) Observe(context.Context) (all []activate.Running, _ error) {
	for _, st := range m.life.keeper.list() {
		p := activate.Running{ID: st.spec.Instance, Attempt: st.attempt(), Start: st.ID, StartedAt: st.StartedAt, Age: time.Since(st.StartedAt)}
		if st.Exit != nil {
			p.Exit = &activate.Exit{At: st.Exit.At, Unleased: st.Exit.Unleased}
		}
		all = append(all, p)
	}
	return all, nil
}

func (st fakeStart) attempt() int {
	n, _ := strconv.Atoi(strings.TrimPrefix(st.ID, st.spec.Instance+"#")) // Start has written it
	return n
}

// steppedKeeper makes steps of pauses, so that a killed agent ends none.
type steppedKeeper struct {
	*fakeKeeper
	life *life
}

func (k steppedKeeper) Pause(ctx context.Context, id string, most time.Duration) error {
	verb := map[bool]string{false: "resume", true: "pause"}[most > 0]
	return k.life.step(verb, func() error { return k.fakeKeeper.Pause(ctx, id, most) })
}
