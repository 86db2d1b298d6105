package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// runNumberSeparator separates name and run number in the history entry of a repeated file, as in R__views.sql#2.
const runNumberSeparator = "#"

// migrationHistory summarizes the SQL files that have been executed on a database.
type migrationHistory struct {
	digest   map[string]string // digest of each file's latest run, by migrationID
	runs     map[string]int    // number of runs, by migrationID
	once     []Done            // the applied versioned migrations and baselines
	last     string            // the highest executionSortKey among the applied migrations and baselines
	baseline string            // the highest version among the applied Flyway baselines
}

func newMigrationHistory(done []Done) migrationHistory {
	r, all := migrationHistory{digest: map[string]string{}, runs: map[string]int{}}, fileNameSet{}
	for _, d := range done {
		all.add(d.Name)
	}
	for _, d := range done {
		name, run := d.Name, 1
		if file, number, found := strings.CutLast(name, runNumberSeparator); found {
			if n, err := strconv.Atoi(number); err == nil {
				name, run = file, n
			}
		}
		if id := migrationID(name); run > r.runs[id] {
			r.digest[id], r.runs[id] = d.Digest, run
		}
		k := all.classifyFile(name)
		if k == kindVersioned || k == kindFlywayBaseline {
			r.once, r.last = append(r.once, d), max(r.last, executionSortKey(name))
		}
		if k == kindFlywayBaseline {
			r.baseline = max(r.baseline, flywayVersion(name))
		}
	}
	return r
}

func flywayVersion(name string) string {
	_, version := parseFlywayName(name)
	return version
}

func (r migrationHistory) wasApplied(file File) bool { return r.runs[migrationID(file.Name)] > 0 }

// Pending returns, in order, the files to execute on a database with the history done. It fails if the package conflicts with that history.
func (f *Folder) Pending(done []Done) ([]File, error) {
	for _, d := range done {
		if !d.Finished {
			return nil, fmt.Errorf("migration %s did not finish, and ran without a transaction: %s; isonomia restore SERVICE restores the snapshot that was taken before the migration; after a failed first deployment, isonomia gc --service SERVICE deletes the database", d.Name, cmp.Or(d.Error, "it was interrupted"))
		}
	}
	r := newMigrationHistory(done)
	changed, unknown := f.findHistoryConflicts(r)
	if len(unknown) > 0 {
		return nil, fmt.Errorf("migration %s has been applied to the database, but this version does not contain it; deploy a version that contains the migration, or restore a snapshot from before the migration", unknown[0].Name)
	}
	if len(changed) > 0 {
		return nil, cmp.Or(firstFileError(changed), fmt.Errorf("migration %s has already run, and was changed since; restore the original file (including its line ends, if they were mixed), and write the change into a new file", changed[0].Name))
	}
	run, _ := f.selectFilesToRun(r)
	return run, firstFileError(run)
}

func firstFileError(files []File) error {
	for _, file := range files {
		if file.err != nil {
			return fmt.Errorf("%s: %w", file.Path, file.err)
		}
	}
	return nil
}

func (f *Folder) isUnchangedSinceLastRun(r migrationHistory, file File) bool {
	recorded, ran := r.digest[migrationID(file.Name)]
	if !ran || recorded == file.Digest || f.pkg.Files == nil {
		return ran && recorded == file.Digest
	}
	raw, err := readFile(f.pkg.Files, file.Path)
	return err == nil && slices.Contains(possibleRecordedDigests(raw), recorded)
}

// findHistoryConflicts returns the applied migrations that have changed since, and the applied incompatible migrations that the package lacks.
func (f *Folder) findHistoryConflicts(r migrationHistory) (changed []File, unknown []Done) {
	files, reached := map[string]File{}, map[string]bool{} // the migration versions that are applied, or will be
	for _, d := range r.once {
		reached[flywayVersion(d.Name)] = true
	}
	var newest, squashed string
	for _, file := range f.files {
		files[migrationID(file.Name)], newest = file, max(newest, flywayVersion(file.Name))
		if file.kind == kindVersioned {
			reached[flywayVersion(file.Name)] = true
		}
	}
	for _, file := range f.files {
		if file.kind == kindFlywayBaseline && reached[flywayVersion(file.Name)] {
			squashed = flywayVersion(file.Name)
		}
	}
	for _, d := range r.once {
		file, there := files[migrationID(d.Name)]
		prefix, version := parseFlywayName(d.Name)
		replaced := version != "" && version <= squashed || prefix == 'b' && version <= newest
		switch {
		case there && file.kind != kindFlywayBaseline && !f.isUnchangedSinceLastRun(r, file):
			changed = append(changed, file)
		case !there && !d.Compatible && !replaced:
			unknown = append(unknown, d)
		}
	}
	return changed, unknown
}

// selectFilesToRun splits the files not yet applied to a database into those to execute and those to skip.
func (f *Folder) selectFilesToRun(r migrationHistory) (run []File, left []Omission) {
	if f.layout == PlainLayout {
		return slices.DeleteFunc(slices.Clone(f.files), r.wasApplied), nil
	}
	start, covered := "", r.baseline
	for _, file := range f.files {
		if file.kind == kindFlywayBaseline && len(r.once) == 0 {
			start, covered = file.Name, flywayVersion(file.Name)
		}
	}
	for _, file := range f.files {
		var why Reason
		switch version := flywayVersion(file.Name); {
		case file.kind == kindRepeatable && !f.isUnchangedSinceLastRun(r, file), file.Name == start:
		case file.kind == kindFlywayCallback || r.wasApplied(file):
			continue
		case file.kind == kindFlywayBaseline:
			why = reasonUnusedBaseline
		case version != "" && version <= covered:
			why = reasonReplacedByBaseline
		case slices.Contains(f.skipped, migrationID(file.Name)), !isFoundByOldRelease(file.Path) && file.key < r.last:
			why = TooEarly
		}
		if why == "" {
			run = append(run, file)
		} else {
			left = append(left, Omission{file.Path, why})
		}
	}
	return r.withRunNumbers(f.withFlywayCallbacks(r, run)), left
}

// withFlywayCallbacks inserts the Flyway callbacks around the migrations. If no migration runs, callbacks run only if one of them has changed.
func (f *Folder) withFlywayCallbacks(r migrationHistory, run []File) []File {
	at := map[string][]File{}
	for _, file := range f.files {
		if file.kind == kindFlywayCallback {
			file.Compatible = true
			at[flywayCallbackEvent(file.Name)] = append(at[flywayCallbackEvent(file.Name)], file)
		}
	}
	all := at[beforeMigrate]
	for _, file := range run {
		all = append(append(append(all, at[beforeEachMigrate]...), file), at[afterEachMigrate]...)
		if len(all) > maxFilesPerDeployment {
			file.err = fmt.Errorf("too many SQL files would run: the migrations and their Flyway callbacks add up to more than %d files", maxFilesPerDeployment)
			return []File{file}
		}
	}
	if len(run) > 0 {
		return slices.Concat(all, at[afterMigrateApplied], at[afterMigrate])
	}
	all = append(all, at[afterMigrate]...)
	if slices.ContainsFunc(all, func(file File) bool { return !f.isUnchangedSinceLastRun(r, file) }) {
		return all
	}
	return nil
}

const maxFilesPerDeployment = 10 * MaxFiles

// withRunNumbers appends a run number to the name of each repeated file, so that the database's history is append-only.
func (r migrationHistory) withRunNumbers(run []File) []File {
	more := map[string]int{}
	for i, file := range run {
		id := migrationID(file.Name)
		if more[id]++; r.runs[id]+more[id] > 1 {
			run[i].Name += runNumberSeparator + strconv.Itoa(r.runs[id]+more[id])
		}
	}
	return run
}
