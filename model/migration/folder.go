package migration

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Values of state.Schema.Layout. A deployed package keeps its layout, so an upgrade of Isonomia runs nothing.
const (
	// PlainLayout is that of release 85000fe: all migrations/*.sql, in the order of bytes. Down files are recorded, because
	// a node of that release would run them otherwise, but their text is empty.
	PlainLayout = 0
	// ToolLayout is that of the package comment.
	ToolLayout = 1
)

// confSuffix follows the name of a script in that of Flyway's settings for it.
const confSuffix = ".conf"

// Reason says why a file does not run.
type Reason string

// TooEarly is the reason for a file that release 85000fe ignored, so that the database may have got its changes otherwise.
const TooEarly Reason = "sorts before the last applied migration; to run it, give it a later number"

const (
	isDown      Reason = "down migrations never run"
	isHidden    Reason = "hidden files never run"
	otherFormat Reason = "only *.sql and *.sql.gz run"
	otherPlace  Reason = "only the package's root and migrations/ are read"
	isNested    Reason = "in a subdirectory, only migration.sql, up.sql and files with Flyway names run"
	otherEvent  Reason = "this Flyway callback is for an event that does not occur in Isonomia"
	isDuplicate Reason = "another file has the same name or version"
	isDump      Reason = "this is dbmate's schema dump, not a migration"
	notBaseline Reason = "only the newest baseline runs, and only before all other migrations"
	inBaseline  Reason = "a baseline migration replaces this file"
	onlyNew     Reason = "files in the package's root run only in a new database"
	notYet      Reason = "some nodes run an older release of Isonomia, which does not support this file; the file can run after you upgrade all nodes and deploy a changed package"
)

// Omission is a file that looks like SQL and does not run.
type Omission struct {
	Path   string // in the package
	Reason Reason
}

// File is a file that may run.
type File struct {
	Migration        // Name is the path below the folder; in Pending's result, the name to record
	Path      string // in the package

	kind      kind
	key       string // see sortKey
	hasDown   bool
	variables bool
	err       error // matters only if the file has to run
}

// isPlain reports whether release 85000fe saw a file.
func isPlain(name string) bool {
	return strings.HasSuffix(name, Suffix) && (path.Dir(name) == Dir || path.Dir(name) == ".")
}

// Package is the files of a database's package.
type Package struct {
	Files   fs.FS // nil: the service has no package
	Dialect Dialect
}

// Folder is the SQL of a package's root, or its migrations.
type Folder struct {
	pkg     Package
	dir     string
	layout  int
	skipped []string
	files   []File // in order
	left    []Omission
}

// Root reads the files that fill a new database.
func (p Package) Root() (*Folder, error) {
	f := &Folder{pkg: p, dir: ".", layout: ToolLayout}
	names, err := p.list(f.dir, 0)
	if err != nil {
		return nil, err
	}
	return f, f.read(names)
}

// Migrations reads the migrations as the deployment with this schema did. An instance without a schema has the zero value.
func (p Package) Migrations(s state.Schema) (*Folder, error) {
	f := &Folder{pkg: p, dir: p.migrationsDir(), layout: s.Layout, skipped: s.Skipped}
	if f.dir == "" {
		return f, nil
	}
	names, err := p.list(f.dir, maxDepth)
	if err != nil {
		return nil, err
	}
	return f, f.read(names)
}

// migrationsDir returns Dir as the package spells it; "" if it has none.
func (p Package) migrationsDir() string {
	if p.Files == nil {
		return ""
	}
	entries, err := fs.ReadDir(p.Files, ".")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Dir // reading it reports the error
	}
	for _, e := range slices.Backward(entries) { // lower case first
		if strings.EqualFold(e.Name(), Dir) && p.isDir(".", e) {
			return e.Name()
		}
	}
	return ""
}

// isDir follows a link only if it is the directory of migrations or lies directly in it. So there are no loops.
func (p Package) isDir(parent string, e fs.DirEntry) bool {
	name := path.Join(parent, e.Name())
	if e.Type()&fs.ModeSymlink == 0 || !strings.EqualFold(name, Dir) && !strings.EqualFold(parent, Dir) {
		return e.IsDir()
	}
	info, err := fs.Stat(p.Files, name)
	return err == nil && info.IsDir()
}

const maxDepth = 32

// list returns the files below dir, down to depth directories.
func (p Package) list(dir string, depth int) (names []string, err error) {
	if p.Files == nil {
		return nil, nil
	}
	entries, err := fs.ReadDir(p.Files, dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !p.isDir(dir, e) {
			names = append(names, e.Name())
		} else if depth > 0 {
			below, err := p.list(path.Join(dir, e.Name()), depth-1)
			if err != nil {
				return nil, err
			}
			for _, name := range below {
				names = append(names, e.Name()+"/"+name)
			}
		}
	}
	return names, nil
}

// elsewhere returns the SQL that is in neither folder.
func (p Package) elsewhere() (left []Omission, err error) {
	names, err := p.list(".", maxDepth)
	migrations := p.migrationsDir()
	for _, name := range names {
		if top, _, nested := strings.Cut(name, "/"); nested && top != migrations && looksLikeSQL(name) {
			left = append(left, Omission{name, otherPlace})
		}
	}
	return left, err
}

func (f *Folder) isRoot() bool { return f.dir == "." }

func (f *Folder) read(names []string) error {
	all := siblings{}
	for _, name := range names {
		all.add(name)
	}
	for _, name := range names {
		file := File{Migration: Migration{Name: name}, Path: path.Join(f.dir, name), kind: all.kind(name), key: sortKey(name)}
		why := f.excludes(file)
		switch {
		case f.layout == PlainLayout && isPlain(file.Path):
			if file.key = name; file.kind != down {
				file.kind = versioned
			}
			f.files = append(f.files, file)
		case f.layout != PlainLayout && why == "":
			f.files = append(f.files, file)
		case looksLikeSQL(name) || !f.isRoot() && isProgram(name):
			f.left = append(f.left, Omission{file.Path, cmp.Or(why, notYet)})
		}
	}
	if len(f.files) > MaxFiles {
		return fmt.Errorf("the package has %d SQL files, more than the limit of %d", len(f.files), MaxFiles)
	}
	f.dropDuplicates()
	slices.SortFunc(f.files, func(a, b File) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.Name, b.Name)) })
	total := 0
	for i := range f.files {
		if total += f.examine(&f.files[i]); total > MaxBytes && !f.isRoot() && f.layout != PlainLayout {
			return fmt.Errorf("%s: %w", f.dir, errTooLarge)
		}
	}
	return nil
}

// isProgram reports whether a file seems to be a migration in a programming language.
func isProgram(name string) bool {
	version := strings.TrimLeft(path.Base(name), "Vv")
	return slices.Contains([]string{".go", ".java", ".kt", ".js", ".ts", ".py", ".sh"}, path.Ext(name)) && isDigit(version[0])
}

// excludes returns why a file runs on no database, or "".
func (f *Folder) excludes(file File) Reason {
	prefix, _ := flyway(file.Name)
	switch {
	case !isSQL(file.Name):
		return otherFormat
	case file.kind == hidden:
		return isHidden
	case file.kind == down:
		return isDown
	case file.kind == callback && !slices.Contains(events, event(file.Name)):
		return otherEvent
	case file.kind == versioned && prefix == 0 && strings.Contains(file.Name, "/") && !ownsDirectory(file.Name):
		return isNested
	case f.isRoot() && lowerBase(file.Name) == "schema" && f.pkg.isDbmateDump(file.Path):
		return isDump
	}
	return ""
}

// isDbmateDump reports whether a file is dbmate's dump, and the package has the first of the migrations that it lists.
func (p Package) isDbmateDump(name string) bool {
	raw, _ := readFile(p.Files, name) // if it cannot be read, running it says so
	_, versions, _ := strings.Cut(decode(raw), "\n-- Dbmate schema migrations")
	_, versions, _ = strings.Cut(versions, "('")
	first, _, found := strings.Cut(versions, "'")
	names, _ := p.list(cmp.Or(p.migrationsDir(), Dir), 0)
	return found && slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, first) })
}

// dropDuplicates keeps x.sql rather than x.sql.gz, and V1__x.sql rather than archive/V1__y.sql.
func (f *Folder) dropDuplicates() {
	slices.SortFunc(f.files, func(a, b File) int {
		return cmp.Or(strings.Count(a.Name, "/")-strings.Count(b.Name, "/"), len(a.Name)-len(b.Name), cmp.Compare(b.Name, a.Name))
	})
	stems, versions := map[string]bool{}, map[string]int{}
	var kept []File
	for _, file := range f.files {
		prefix, version := flyway(file.Name)
		i, taken := versions[string(prefix)+version]
		taken = taken && version != "" && path.Dir(kept[i].Name) != path.Dir(file.Name)
		if taken && strings.Contains(kept[i].Name, "/") {
			kept[i].err = fmt.Errorf("%s has the same migration version: keep only the migrations directory for this database in the package", file.Path)
		}
		if taken || stems[identity(file.Name)] {
			f.left = append(f.left, Omission{file.Path, isDuplicate})
			continue
		}
		stems[identity(file.Name)], versions[string(prefix)+version] = true, len(kept)
		kept = append(kept, file)
	}
	f.files = kept
}

// examine fills in what the text of a file says, and returns its size.
func (f *Folder) examine(file *File) int {
	raw, err := readFile(f.pkg.Files, file.Path)
	if file.err = cmp.Or(file.err, err); errors.Is(err, errTooLarge) {
		return MaxBytes
	}
	text := decode(raw)
	if file.Digest = digest(withLF(text)); f.layout == PlainLayout {
		file.Digest = digest(raw)
	}
	if i := strings.IndexByte(text, 0); i >= 0 && (f.pkg.Dialect != MySQL || i < 2) { // MySQL has them in binary strings
		file.err = fmt.Errorf("line %d has a zero byte: save the file as SQL text in UTF-8", 1+strings.Count(text[:i], "\n"))
	}
	if !f.isRoot() {
		m, err := Read(file.Name, []byte(text[:min(len(text), maxHeader)]))
		file.Compatible, file.Alone, file.err = m.Compatible, m.Alone || f.confSaysAlone(file.Path), cmp.Or(file.err, err)
	}
	s := f.script(*file, text)
	prefix, _ := flyway(file.Name)
	file.Alone, file.hasDown = s.alone, s.hasDown
	file.variables = s.variables || (prefix != 0 || file.kind == callback) && strings.Contains(s.text, "${")
	return len(raw)
}

func (f *Folder) confSaysAlone(name string) bool {
	conf, _ := readFile(f.pkg.Files, name+confSuffix) // few scripts have one
	for line := range strings.Lines(decode(conf)) {
		if strings.EqualFold(strings.Join(strings.Fields(line), ""), "executeInTransaction=false") {
			return true
		}
	}
	return false
}

func (f *Folder) script(file File, text string) script {
	if file.kind == down {
		return script{hasDown: true}
	}
	s := f.pkg.Dialect.upParts(text)
	s.alone = s.alone || file.Alone
	if f.pkg.Dialect != MySQL && !f.isRoot() {
		s = f.pkg.Dialect.fitTransaction(s)
	}
	return s
}

// Text returns the SQL to run for a file.
func (f *Folder) Text(file File) (string, error) {
	raw, err := readFile(f.pkg.Files, file.Path)
	text := f.script(file, decode(raw)).text
	if f.pkg.Dialect == MySQL {
		text = delimit(text)
	}
	return text, err
}

// Stream calls run with the Text of a file. One that needs no change is not held in memory meanwhile.
func (f *Folder) Stream(file File, run func(io.Reader) error) error {
	text, err := f.Text(file)
	if err != nil {
		return err
	}
	size, stored := len(text), sha256.New()
	if size < largeText {
		return run(strings.NewReader(text))
	}
	if _, err := copyFile(stored, f.pkg.Files, file.Path); err != nil || shortSum(stored) != digest(text) {
		makeRoom(size)
		return run(strings.NewReader(text))
	}
	makeRoom(size)
	return withFile(f.pkg.Files, file.Path, run)
}
