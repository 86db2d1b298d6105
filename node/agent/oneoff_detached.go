package agent

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A detached one-off command outlives the agent, like a service. Its directory on the node's disk has what the next agent needs to take it over.

const (
	detachedNoteFile    = "note.json"
	detachedOutcomeFile = "outcome"
)

// detachedNote describes a detached command.
type detachedNote struct {
	ID, System, Service          string // of its instance, as the following
	StateDir, RunDir, SecretsDir string
	Attempt                      int
	IsTemporary                  bool

	Record         string // as in OneOffCommand
	Index          uint64 // of a State that has the record
	Writes         []string
	OutlastsStarts bool
	EndsOffline    bool
}

func (p paths) detached(processKey string) string {
	return filepath.Join(string(p), "commands", filepath.Base(processKey))
}

// noteDetached returns the file for the command's outcome.
func (i *instances) noteDetached(in activate.Instance, o *oneOffCommand, index uint64, endsOffline bool) (*os.File, error) {
	note := detachedNote{ID: in.ID, System: in.System, Service: in.Service, StateDir: in.StateDir, RunDir: in.RunDir, SecretsDir: in.SecretsDir, Attempt: in.Attempt,
		IsTemporary: in.Temporary, Record: o.record, Index: index, OutlastsStarts: o.outlastsStarts, EndsOffline: endsOffline}
	for _, name := range o.writes {
		note.Writes = append(note.Writes, name.service)
	}
	text, err := json.Marshal(note)
	if err != nil {
		return nil, err
	}
	dir := i.dir.detached(in.ID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := durable.WriteFile(filepath.Join(dir, detachedNoteFile), text, 0o600); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, detachedOutcomeFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
}

// takeOverCommandsOnce follows the detached commands of an earlier agent, and stops the instances of its other commands.
func (a *Agent) takeOverCommandsOnce(ctx context.Context) {
	i := a.instances
	i.oneOffs.cleanupOnce.Do(func() {
		var spared, dirsInUse []string
		dirs, _ := filepath.Glob(i.dir.detached("*")) // the pattern is valid
		for _, dir := range dirs {
			var note detachedNote
			if text, err := os.ReadFile(filepath.Join(dir, detachedNoteFile)); err != nil || json.Unmarshal(text, &note) != nil {
				_ = os.RemoveAll(dir) // its command has not begun, and the next agent tries again
				continue
			}
			spared, dirsInUse = append(spared, a.followDetached(ctx, note)), append(dirsInUse, note.RunDir, note.SecretsDir)
		}
		if err := i.host.sweepOneOffs(ctx, spared); err != nil {
			i.cfg.Log.Debug("cannot stop the temporary instances of isonomia run", "err", err) // a newly started keeper (process supervisor) has no leftover one-off instances
		}
		i.sweep(ctx, dirsInUse)
	})
}

// followDetached does the rest of runOneOff for a command of an earlier agent, in the background. It returns the id of the command's instance.
func (a *Agent) followDetached(ctx context.Context, note detachedNote) (processID string) {
	i := a.instances
	in := activate.Instance{ID: note.ID, System: note.System, Service: note.Service, Attempt: note.Attempt, StateDir: note.StateDir, RunDir: note.RunDir, SecretsDir: note.SecretsDir}
	running, end := context.WithCancelCause(context.WithoutCancel(ctx))
	o := &oneOffCommand{record: note.Record, processID: i.oneOffs.programs.StartID(in), service: stateName{note.System, note.Service}, cancel: end, done: make(chan struct{}),
		outlastsStarts: note.OutlastsStarts}
	for _, service := range note.Writes {
		o.writes = append(o.writes, stateName{note.System, service})
	}
	_ = i.oneOffs.add(o) // nothing is excluded before the agent's first step
	i.oneOffs.attended.Store(note.Record, attendance{})
	if started, err := i.oneOffs.programs.Running(ctx, o.processID); err == nil {
		i.oneOffs.attended.Store(note.Record, attendance{started: &started})
	}
	if note.EndsOffline {
		go a.cancelOneOffWhenOffline(running, end)
	}
	go func() {
		wait.While(running, a.cfg.Replica.Watch, func() bool {
			s := a.cfg.Replica.State()
			return s.MayCommandGoOn(note.Record) || note.Record == "" || s.Index < note.Index
		})
		end(&api.Error{Code: api.CodeAborted, Message: "the command was stopped"})
	}()
	var code int
	ended := errors.New("the command has ended")
	var outcome error
	go func() {
		code, outcome = process.AwaitOutcome(filepath.Join(i.dir.detached(in.ID), detachedOutcomeFile))
		end(ended)
	}()
	go func() {
		<-running.Done()
		i.stopOneOff(running, in, o)
		if note.IsTemporary {
			a.removeTemporaryData(in.StateDir)
		}
		r, c := state.InstanceSpec{System: note.System, Service: note.Service, Node: a.cfg.Node}, OneOffCommand{Record: note.Record, IsDetached: true}
		if cause := context.Cause(running); errors.Is(cause, ended) {
			a.recordEndOfCommand(r, c, code, outcome)
		} else {
			a.recordEndOfCommand(r, c, 0, cause)
		}
	}()
	return o.processID
}

// stopOneOff removes what is left of a command on this node.
func (i *instances) stopOneOff(ctx context.Context, in activate.Instance, o *oneOffCommand) {
	err := i.oneOffs.programs.Stop(context.WithoutCancel(ctx), in)
	if err == nil {
		err = os.RemoveAll(i.dir.detached(in.ID))
	}
	if err != nil {
		i.cfg.Log.Warn("cannot stop the temporary instance of a one-off command", "service", in.Service, "err", err)
	}
	i.oneOffs.remove(o)
}
