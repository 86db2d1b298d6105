package data

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// dumpSource is the output of a module's dump. If that is a directory in use, its facts (fingerprint) are gathered while the store scans it.
type dumpSource struct {
	activate.Payload
	stageDir string            // the directory in the stage that the module dumped into, or ""
	describe statedir.Describe // computes the data's fingerprint (facts); nil if Payload already has it
	survey   *statedir.Survey  // information about the scanned files, from which describe computes the facts
}

// dumpFromModule makes a module dump the target's data. The caller must release the result.
func (d *Store) dumpFromModule(ctx context.Context, s *state.State, t Target, users Users) (from dumpSource, err error) {
	if err := t.CheckWhole(); err != nil {
		return dumpSource{}, DumpError{err}
	}
	if err := snapshots.CheckNoRemoteIn(s, t.Instance.HostPath); err != nil && users != Ended {
		return dumpSource{}, DumpError{err}
	}
	if module, ok := t.Module.(statedir.Locator); ok && (users != Ended || t.Instance.HostPath != "") {
		if _, err := t.dumpStage().path("dump"); err != nil { // create the working directory (stage), because free space is measured there
			return dumpSource{}, err
		}
		if from.Payload, from.describe, err = module.Locate(ctx, t.Instance, users == Ended); err != nil {
			return dumpSource{}, DumpError{err}
		}
		return from, nil
	}
	if from.stageDir, err = t.dumpStage().empty("dump"); err != nil {
		return dumpSource{}, err
	}
	if users == Ended { // no disk budget: a move or restore waits for this dump, and may be the only way off a full disk
		from.Payload, err = t.Module.Dump(ctx, t.Instance, from.stageDir, true)
	} else {
		from.Payload, err = d.dumpWithinBudget(ctx, s, t, from.stageDir)
	}
	if err != nil {
		d.releaseDump(from)
		return dumpSource{}, DumpError{err}
	}
	return from, nil
}

func (d *Store) releaseDump(from dumpSource) {
	if from.stageDir != "" {
		d.discard(from.stageDir)
	}
}

// takeSurvey returns the survey of the scan that wrote a target's scan cache, or nil. It forgets the survey, because the cache is about to change.
func (d *Store) takeSurvey(t Target) *statedir.Survey {
	last, _ := d.surveys.LoadAndDelete(t.Spec.CustodyKey())
	survey, _ := last.(*statedir.Survey)
	return survey
}

// beginGatheringFileFacts returns the function that gathers facts about each file during one scan. warm is the survey of the scan that wrote the cache, or nil.
// It stays valid for unchanged files, because setting a mark or a capability changes a file's ctime.
func (f *dumpSource) beginGatheringFileFacts(warm *statedir.Survey) func(directory.Visited) error {
	if f.describe == nil {
		return nil
	}
	f.survey = new(statedir.Survey)
	var topErr error
	if f.HostPath {
		topErr = f.survey.MarkTop(f.Dir)
	}
	return func(v directory.Visited) error {
		if topErr != nil {
			return topErr
		}
		if v.Kind == tree.File {
			f.survey.Count(v.Size)
		}
		if v.IsPlain {
			return nil
		}
		if v.Unchanged {
			return f.survey.Mark(v.In, v.Path, warm)
		}
		return f.survey.Mark(v.In, v.Path, nil)
	}
}

// payloadWithFacts returns the dump with its facts filled in. Call it after the scan.
func (f *dumpSource) payloadWithFacts() activate.Payload {
	p := f.Payload
	if f.describe != nil {
		p.Facts, p.Left = f.describe(f.survey)
	}
	return p
}
