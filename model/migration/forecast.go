package migration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// MaxSkipped is the maximum length of state.Schema.Skipped.
	MaxSkipped = 400
)

// Deployed is a database's currently deployed package. The planner infers from it which migrations have been applied.
type Deployed struct {
	Package Package
	Schema  state.Schema
}

// Run is an SQL file that a deployment will execute, with notes for the user.
type Run struct {
	Path  string // path within the package
	Notes []string
}

// Forecast says which SQL files of a package a deployment will execute or skip.
type Forecast struct {
	// Schema is the database's schema after the deployment. It is derived from the deployed schema, and changes only if a file is executed.
	Schema state.Schema
	Run    []Run
	Left   []Omission
}

// inferAppliedMigrations returns the migrations that the deployed package has applied, and the digest of the SQL files in its root.
func (d *Deployed) inferAppliedMigrations() (r migrationHistory, first string, err error) {
	if d == nil {
		return r, "", nil
	}
	f, err := d.Package.Migrations(d.Schema)
	if err != nil {
		return r, "", err
	}
	var done []Done
	for _, file := range f.files {
		if !slices.Contains(f.skipped, migrationID(file.Name)) {
			done = append(done, Done{Name: file.Name, Digest: file.Digest, Compatible: file.Compatible, Finished: true})
		}
	}
	root, err := d.Package.Root()
	if err != nil {
		return r, "", err
	}
	return newMigrationHistory(done), root.digest(), nil
}

func (f *Folder) digest() (sum string) {
	for _, file := range f.files {
		sum = digestOfTexts(sum, migrationID(file.Name), "\x00", file.Digest)
	}
	return sum
}

// Forecast predicts what deploying the package does to a database. had is the deployed package, or nil for a new database. Of rules, only Layout and
// Skipped are used.
func (p Package) Forecast(had *Deployed, rules state.Schema) (out Forecast, err error) {
	r, first, errHad := had.inferAppliedMigrations()
	root, errRoot := p.Root()
	f, errMigrations := p.Migrations(rules)
	elsewhere, errElsewhere := p.misplacedSQLFiles()
	if err := cmp.Or(errHad, errRoot, errMigrations, errElsewhere); err != nil {
		return out, err
	}
	fill, unused := root.selectFilesToRun(migrationHistory{})
	run, left := f.selectFilesToRun(r)
	// Leave conflicts for the database to reject: the deployed migration may have failed, and this may be the corrected version.
	changed, unknown := f.findHistoryConflicts(r)
	run = append(changed, run...)
	if had != nil {
		out.Schema, fill, unused = had.Schema, nil, nil
		for _, file := range root.files {
			unused = append(unused, Omission{file.Path, reasonOnlyForNewDatabase})
		}
	}
	out.Schema = f.schemaAfterRun(out.Schema, run, len(unknown))
	if out.Schema.First == "" || first != root.digest() {
		out.Schema.First = root.digest()
	}
	if had != nil {
		out.Schema.Skipped, err = f.skippedMigrationNames(left)
	}
	out.Left = slices.Concat(root.omitted, unused, f.omitted, left, elsewhere)
	for _, file := range fill {
		out.Run = append(out.Run, Run{file.Path, append([]string{"if the database is new"}, planNotesForFile(migrationHistory{}, file)...)})
	}
	for _, file := range run {
		if file.kind == kindDownMigration {
			out.Left = append(out.Left, Omission{file.Path, reasonDownMigration})
		} else {
			out.Run = append(out.Run, Run{file.Path, planNotesForFile(r, file)})
		}
	}
	return out, errors.Join(err, firstFileError(fill), firstFileError(run))
}

// Guess is like Forecast for a database whose deployed package is unavailable, so that any migration may be new to it.
func (p Package) Guess(now, rules state.Schema) (Forecast, error) {
	out, err := p.Forecast(nil, rules)
	for i, r := range out.Run {
		if strings.Contains(r.Path, "/") {
			out.Run[i].Notes = append(r.Notes, "unless the database's migration history shows that the file has already run or is to be skipped")
		}
	}
	if out.Schema.Count > 0 { // the migration counts of two different histories cannot be compared, so never lower the count; the database checks for conflicts
		out.Schema.Count = max(out.Schema.Count, now.Count)
	}
	out.Schema.Skipped = rules.Skipped
	return out, err
}

// schemaAfterRun returns schema s after executing run. lacks is the number of s's incompatible migrations that the package does not contain.
func (f *Folder) schemaAfterRun(s state.Schema, run []File, lacks int) state.Schema {
	migrations := slices.DeleteFunc(slices.Clone(run), func(file File) bool { return file.kind == kindFlywayCallback })
	if lacks > len(migrations) { // the package is older than the schema, so Between reports this change as a downgrade (Back)
		s = state.Schema{ID: digestOfTexts(f.digest()), Count: max(0, s.Count-lacks), First: s.First}
	} else {
		if len(migrations) > 0 {
			run = migrations
		}
		for _, file := range run {
			file.Name = strings.TrimPrefix(file.Path, f.dir+"/")
			s = after(s, file.Migration)
		}
	}
	if s.Layout = PlainLayout; s.Count+len(f.files)+len(f.omitted) > 0 { // record the file layout only if there are migrations; a package without any needs no schema record
		s.Layout = f.layout
	}
	return s
}

// skippedMigrationNames returns the migrations to record as skipped, so that they stay skipped when an older snapshot is restored without a plan of files.
func (f *Folder) skippedMigrationNames(left []Omission) (names []string, err error) {
	for _, o := range left {
		names = append(names, migrationID(strings.TrimPrefix(o.Path, f.dir+"/")))
	}
	if len(names) > MaxSkipped {
		return nil, fmt.Errorf("%d migrations, such as %s, sort before the last applied migration; the limit is %d: remove them from the package", len(names), left[0].Path, MaxSkipped)
	}
	return names, nil
}

func planNotesForFile(r migrationHistory, file File) (all []string) {
	for _, n := range []struct {
		holds bool
		text  string
	}{
		{file.kind == kindVersioned && r.wasApplied(file), "the file was changed: the deployment fails if this migration has already run"},
		{file.kind == kindVersioned && !r.wasApplied(file) && executionSortKey(file.Name) < r.last, "out of order: later migrations have already run"},
		{file.kind == kindRepeatable && r.wasApplied(file), "runs again, because the file changed"},
		{file.hasDown, "the down section of the file is skipped"},
		{file.Alone, "does not run in a single transaction"},
		{file.variables, "placeholders such as ${name} are not replaced"},
	} {
		if n.holds {
			all = append(all, n.text)
		}
	}
	return all
}

// Waiting returns the migrations that are not executed because the deployed package still uses an older layout.
func (d *Deployed) Waiting() ([]Omission, error) {
	f, err := d.Package.Migrations(d.Schema)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(f.omitted, func(o Omission) bool { return o.Reason != reasonNeedsNewLayout }), nil
}
