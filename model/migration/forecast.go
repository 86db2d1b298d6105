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
	// ToolVersion is the first version of State whose members all know ToolLayout.
	ToolVersion = 7
	// MaxSkipped bounds state.Schema.Skipped.
	MaxSkipped = 400
)

// Deployed is the package that a database has now. A plan concludes the database's record from it.
type Deployed struct {
	Package Package
	Schema  state.Schema
}

// Run is a file that a deployment runs.
type Run struct {
	Path  string // in the package
	Notes []string
}

// Forecast is what a deployment does with the SQL of a package.
type Forecast struct {
	// Schema continues the deployed one. So it changes only if something runs, whatever else happens to the files.
	Schema state.Schema
	Run    []Run
	Left   []Omission
}

// record returns what the database has had, and the digest of its package's root.
func (d *Deployed) record() (r record, first string, err error) {
	if d == nil {
		return r, "", nil
	}
	f, err := d.Package.Migrations(d.Schema)
	if err != nil {
		return r, "", err
	}
	var done []Done
	for _, file := range f.files {
		if !slices.Contains(f.skipped, identity(file.Name)) {
			done = append(done, Done{Name: file.Name, Digest: file.Digest, Compatible: file.Compatible, Finished: true})
		}
	}
	root, err := d.Package.Root()
	if err != nil {
		return r, "", err
	}
	return newRecord(done), root.digest(), nil
}

func (f *Folder) digest() (sum string) {
	for _, file := range f.files {
		sum = digest(sum, identity(file.Name), "\x00", file.Digest)
	}
	return sum
}

// Forecast returns what deploying the package does to a database; had is nil if that is new.
// Of rules, only Layout and Skipped count.
func (p Package) Forecast(had *Deployed, rules state.Schema) (out Forecast, err error) {
	r, first, errHad := had.record()
	root, errRoot := p.Root()
	f, errMigrations := p.Migrations(rules)
	elsewhere, errElsewhere := p.elsewhere()
	if err := cmp.Or(errHad, errRoot, errMigrations, errElsewhere); err != nil {
		return out, err
	}
	fill, unused := root.choose(record{})
	run, left := f.choose(r)
	// A conflict is for the database to refuse: the deployed migration may have failed, and this is its repair.
	changed, unknown := f.conflicts(r)
	run = append(changed, run...)
	if had != nil {
		out.Schema, fill, unused = had.Schema, nil, nil
		for _, file := range root.files {
			unused = append(unused, Omission{file.Path, onlyNew})
		}
	}
	out.Schema = f.advance(out.Schema, run, len(unknown))
	if out.Schema.First == "" || first != root.digest() {
		out.Schema.First = root.digest()
	}
	if had != nil {
		out.Schema.Skipped, err = f.skips(left)
	}
	out.Left = slices.Concat(root.left, unused, f.left, left, elsewhere)
	for _, file := range fill {
		out.Run = append(out.Run, Run{file.Path, append([]string{"if the database is new"}, notes(record{}, file)...)})
	}
	for _, file := range run {
		if file.kind == down {
			out.Left = append(out.Left, Omission{file.Path, isDown})
		} else {
			out.Run = append(out.Run, Run{file.Path, notes(r, file)})
		}
	}
	return out, errors.Join(err, unreadable(fill), unreadable(run))
}

// Guess is Forecast for a database whose deployed package is not at hand, so that any migration may be new to it.
func (p Package) Guess(now, rules state.Schema) (Forecast, error) {
	out, err := p.Forecast(nil, rules)
	for i, r := range out.Run {
		if strings.Contains(r.Path, "/") {
			out.Run[i].Notes = append(r.Notes, "unless the database's migration history shows that the file has already run or is to be skipped")
		}
	}
	if out.Schema.Count > 0 { // the counts of two histories do not compare: the database judges
		out.Schema.Count = max(out.Schema.Count, now.Count)
	}
	out.Schema.Skipped = rules.Skipped
	return out, err
}

// advance returns the schema after a run, for a package that lacks some incompatible migrations of s.
func (f *Folder) advance(s state.Schema, run []File, lacks int) state.Schema {
	migrations := slices.DeleteFunc(slices.Clone(run), func(file File) bool { return file.kind == callback })
	if lacks > len(migrations) { // an older package: Between says Back
		s = state.Schema{ID: digest(f.digest()), Count: max(0, s.Count-lacks), First: s.First}
	} else {
		if len(migrations) > 0 {
			run = migrations
		}
		for _, file := range run {
			file.Name = strings.TrimPrefix(file.Path, f.dir+"/")
			s = after(s, file.Migration)
		}
	}
	if s.Layout = PlainLayout; s.Count+len(f.files)+len(f.left) > 0 { // else the instance needs no schema
		s.Layout = f.layout
	}
	return s
}

// skips returns what must stay left out even if an older snapshot is restored, for which no plan lists files.
func (f *Folder) skips(left []Omission) (names []string, err error) {
	for _, o := range left {
		names = append(names, identity(strings.TrimPrefix(o.Path, f.dir+"/")))
	}
	if len(names) > MaxSkipped {
		return nil, fmt.Errorf("%d migrations, such as %s, sort before the last applied migration; the limit is %d: remove them from the package", len(names), left[0].Path, MaxSkipped)
	}
	return names, nil
}

func notes(r record, file File) (all []string) {
	for _, n := range []struct {
		holds bool
		text  string
	}{
		{file.kind == versioned && r.has(file), "the file was changed: the deployment fails if this migration has already run"},
		{file.kind == versioned && !r.has(file) && sortKey(file.Name) < r.last, "out of order: later migrations have already run"},
		{file.kind == repeatable && r.has(file), "runs again, because the file changed"},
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

// Waiting returns the migrations that do not run as long as a deployed package keeps its schema's layout.
func (d *Deployed) Waiting() ([]Omission, error) {
	f, err := d.Package.Migrations(d.Schema)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(f.left, func(o Omission) bool { return o.Reason != notYet }), nil
}

// CheckPlain returns an error if a node of release 85000fe would run a down part of the package, or keep a wrong order.
func (p Package) CheckPlain(had *Deployed) error {
	r, _, errHad := had.record()
	plain, errPlain := p.Migrations(state.Schema{})
	root, errRoot := p.Root()
	if err := cmp.Or(errHad, errPlain, errRoot); err != nil {
		return err
	}
	run, _ := plain.choose(r)
	name := misread(run)
	if had == nil {
		name = cmp.Or(name, misread(root.files))
		if i := slices.IndexFunc(root.left, func(o Omission) bool { return isPlain(o.Path) }); i >= 0 {
			name = root.left[i].Path
		}
	}
	if name != "" {
		return fmt.Errorf("some nodes run an older release of Isonomia, which would not run %s correctly: upgrade isonomia on all nodes first", name)
	}
	return nil
}

func misread(run []File) string {
	for i, file := range run {
		inOrder := i == 0 || run[i-1].Name < file.Name && sortKey(run[i-1].Name) <= sortKey(file.Name)
		if !inOrder || file.hasDown || !isPlain(file.Path) || (siblings{}).kind(file.Name) != versioned {
			return file.Path
		}
	}
	return ""
}
