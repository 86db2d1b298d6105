package data

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// source is what a module has dumped. If that is a directory in use, the store's walk gathers its facts.
type source struct {
	activate.Payload
	staged   string            // the stage's directory that the module was given, or ""
	describe statedir.Describe // nil if Payload has its facts
	survey   *statedir.Survey  // for describe
}

// sourceOf has a module dump its state. The caller must release it.
func (d *Store) sourceOf(ctx context.Context, s *state.State, t Target, users Users) (from source, err error) {
	if module, ok := t.Module.(statedir.Locator); ok && users != Ended {
		if _, err := t.dumps().path("dump"); err != nil { // room is measured at the stage
			return source{}, err
		}
		if from.Payload, from.describe, err = module.Locate(ctx, t.Instance, false); err != nil {
			return source{}, DumpError{err}
		}
		return from, nil
	}
	if from.staged, err = t.dumps().empty("dump"); err != nil {
		return source{}, err
	}
	if users == Ended { // a move or a restore waits for it, and may be the way off a full disk
		from.Payload, err = t.Module.Dump(ctx, t.Instance, from.staged, true)
	} else {
		from.Payload, err = d.dumpWithinBudget(ctx, s, t, from.staged)
	}
	if err != nil {
		d.release(from)
		return source{}, DumpError{err}
	}
	return from, nil
}

func (d *Store) release(from source) {
	if from.staged != "" {
		d.discard(from.staged)
	}
}

// beginSurvey returns the visitor for one scan. warm is the survey of the scan that wrote the cache, or nil. It holds for unchanged files,
// because setting a mark or a capability changes a file's ctime.
func (f *source) beginSurvey(warm *statedir.Survey) func(directory.Visited) error {
	if f.describe == nil {
		return nil
	}
	f.survey = new(statedir.Survey)
	return func(v directory.Visited) error {
		if v.Kind == tree.File {
			f.survey.Count(v.Size)
		}
		if v.Unchanged {
			return f.survey.Mark(v.In, v.Path, warm)
		}
		return f.survey.Mark(v.In, v.Path, nil)
	}
}

// payload has the facts, after a scan.
func (f *source) payload() activate.Payload {
	p := f.Payload
	if f.describe != nil {
		p.Facts, p.Left = f.describe(f.survey)
	}
	return p
}
