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

// Values of state.Schema.Layout, which selects the rules for finding migrations. A deployed package keeps its layout, so upgrading Isonomia runs no
// new files.
const (
	// PlainLayout is the layout of release 85000fe: all migrations/*.sql, sorted bytewise. Down migrations are recorded with an empty text, because a
	// node of that release would otherwise run them.
	PlainLayout = 0
	// ToolLayout follows the conventions of common migration tools, as described in the package comment.
	ToolLayout = 1
)

const flywayConfigSuffix = ".conf"

// Reason says why an SQL file in a package is not executed.
type Reason string

// TooEarly is the Reason for a file that sorts before an applied migration. Release 85000fe ignored it, so its changes may have been applied by other
// means.
const TooEarly Reason = "sorts before the last applied migration; to run it, give it a later number"

const (
	reasonDownMigration      Reason = "down migrations never run"
	reasonHiddenFile         Reason = "hidden files never run"
	reasonNotSQL             Reason = "only *.sql and *.sql.gz run"
	reasonWrongDirectory     Reason = "only the package's root and migrations/ are read"
	reasonNestedFile         Reason = "in a subdirectory, only migration.sql, up.sql and files with Flyway names run"
	reasonUnsupportedEvent   Reason = "this Flyway callback is for an event that does not occur in Isonomia"
	reasonDuplicate          Reason = "another file has the same name or version"
	reasonSchemaDump         Reason = "this is dbmate's schema dump, not a migration"
	reasonUnusedBaseline     Reason = "only the newest baseline runs, and only before all other migrations"
	reasonReplacedByBaseline Reason = "a baseline migration replaces this file"
	reasonOnlyForNewDatabase Reason = "files in the package's root run only in a new database"
	reasonNeedsNewLayout     Reason = "the release of Isonomia that deployed the package did not support this file; the file can run after you deploy a changed package"
)

// Omission is a file that looks like SQL but is not executed, with the reason.
type Omission struct {
	Path   string // path within the package
	Reason Reason
}

// File is an SQL file that may be executed.
type File struct {
	Migration        // the migration's Name is its path within the Folder; in the result of Pending, it is the name to record in the database
	Path      string // path within the package

	kind      fileKind
	key       string // orders the files for execution; see executionSortKey
	hasDown   bool
	variables bool
	err       error // why the file is unusable; reported only if the file has to be executed
}

// isFoundByOldRelease reports whether release 85000fe would have found the file: a *.sql file directly in the root or in migrations/.
func isFoundByOldRelease(name string) bool {
	return strings.HasSuffix(name, Suffix) && (path.Dir(name) == Dir || path.Dir(name) == ".")
}

// Package has the files of a database service's package, and their SQL dialect.
type Package struct {
	Files   fs.FS // the package's files; nil if the service has no package
	Dialect Dialect
}

// Folder has the SQL files of either a package's root directory or its migrations directory.
type Folder struct {
	pkg     Package
	dir     string
	layout  int
	skipped []string
	files   []File // the SQL files that may run, in execution order
	omitted []Omission
}

// Root reads the SQL files in the package's root, which initialize a new database.
func (p Package) Root() (*Folder, error) {
	f := &Folder{pkg: p, dir: ".", layout: ToolLayout}
	names, err := p.listFiles(f.dir, 0)
	if err != nil {
		return nil, err
	}
	return f, f.loadFiles(names)
}

// Migrations reads the package's migrations by the rules recorded in s. Pass the zero Schema for an instance that has none.
func (p Package) Migrations(s state.Schema) (*Folder, error) {
	f := &Folder{pkg: p, dir: p.migrationsDir(), layout: s.Layout, skipped: s.Skipped}
	if f.dir == "" {
		return f, nil
	}
	names, err := p.listFiles(f.dir, maxDirectoryDepth)
	if err != nil {
		return nil, err
	}
	return f, f.loadFiles(names)
}

// migrationsDir returns the name of the migrations directory, in the package's capitalization, or "" if there is none.
func (p Package) migrationsDir() string {
	if p.Files == nil {
		return ""
	}
	entries, err := fs.ReadDir(p.Files, ".")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Dir // ignore the error here, because reading this directory later reports it
	}
	for _, e := range slices.Backward(entries) { // search the sorted entries backwards, so that the lower-case name "migrations" wins
		if strings.EqualFold(e.Name(), Dir) && p.isDir(".", e) {
			return e.Name()
		}
	}
	return ""
}

// isDir reports whether e is a directory. To avoid loops, it follows a symlink only if that is the migrations directory or is directly inside it.
func (p Package) isDir(parent string, e fs.DirEntry) bool {
	name := path.Join(parent, e.Name())
	if e.Type()&fs.ModeSymlink == 0 || !strings.EqualFold(name, Dir) && !strings.EqualFold(parent, Dir) {
		return e.IsDir()
	}
	info, err := fs.Stat(p.Files, name)
	return err == nil && info.IsDir()
}

const maxDirectoryDepth = 32

func (p Package) listFiles(dir string, depth int) (names []string, err error) {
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
			below, err := p.listFiles(path.Join(dir, e.Name()), depth-1)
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

// misplacedSQLFiles returns the SQL files that are neither in the package's root nor under its migrations directory.
func (p Package) misplacedSQLFiles() (left []Omission, err error) {
	names, err := p.listFiles(".", maxDirectoryDepth)
	migrations := p.migrationsDir()
	for _, name := range names {
		if top, _, nested := strings.Cut(name, "/"); nested && top != migrations && looksLikeSQL(name) {
			left = append(left, Omission{name, reasonWrongDirectory})
		}
	}
	return left, err
}

func (f *Folder) isPackageRoot() bool { return f.dir == "." }

func (f *Folder) loadFiles(names []string) error {
	all := fileNameSet{}
	for _, name := range names {
		all.add(name)
	}
	for _, name := range names {
		file := File{Name: name, Path: path.Join(f.dir, name), kind: all.classifyFile(name), key: executionSortKey(name)}
		why := f.exclusionReason(file)
		switch {
		case f.layout == PlainLayout && isFoundByOldRelease(file.Path):
			if file.key = name; file.kind != kindDownMigration {
				file.kind = kindVersioned
			}
			f.files = append(f.files, file)
		case f.layout != PlainLayout && why == "":
			f.files = append(f.files, file)
		case looksLikeSQL(name) || !f.isPackageRoot() && looksLikeCodeMigration(name):
			f.omitted = append(f.omitted, Omission{file.Path, cmp.Or(why, reasonNeedsNewLayout)})
		}
	}
	if len(f.files) > MaxFiles {
		return fmt.Errorf("the package has %d SQL files, more than the limit of %d", len(f.files), MaxFiles)
	}
	f.dropDuplicateFiles()
	slices.SortFunc(f.files, func(a, b File) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.Name, b.Name)) })
	total := 0
	for i := range f.files {
		if total += f.analyzeFile(&f.files[i]); total > MaxBytes && !f.isPackageRoot() && f.layout != PlainLayout {
			return fmt.Errorf("%s: %w", f.dir, errTooLarge)
		}
	}
	return nil
}

func looksLikeCodeMigration(name string) bool {
	version := strings.TrimLeft(path.Base(name), "Vv")
	return slices.Contains([]string{".go", ".java", ".kt", ".js", ".ts", ".py", ".sh"}, path.Ext(name)) && isDigit(version[0])
}

// exclusionReason returns why a file is never executed on any database, or "".
func (f *Folder) exclusionReason(file File) Reason {
	prefix, _ := parseFlywayName(file.Name)
	switch {
	case !isSQL(file.Name):
		return reasonNotSQL
	case file.kind == kindHidden:
		return reasonHiddenFile
	case file.kind == kindDownMigration:
		return reasonDownMigration
	case file.kind == kindFlywayCallback && !slices.Contains(supportedFlywayEvents, flywayCallbackEvent(file.Name)):
		return reasonUnsupportedEvent
	case file.kind == kindVersioned && prefix == 0 && strings.Contains(file.Name, "/") && !isDirectoryPerMigration(file.Name):
		return reasonNestedFile
	case f.isPackageRoot() && lowerCaseBaseName(file.Name) == "schema" && f.pkg.isDbmateDump(file.Path):
		return reasonSchemaDump
	}
	return ""
}

// isDbmateDump reports whether a file is dbmate's schema dump, and the package contains the first migration that the dump lists.
func (p Package) isDbmateDump(name string) bool {
	raw, _ := readFile(p.Files, name) // a read error is reported later, when the file is executed
	_, versions, _ := strings.Cut(normalizeText(raw), "\n-- Dbmate schema migrations")
	_, versions, _ = strings.Cut(versions, "('")
	first, _, found := strings.Cut(versions, "'")
	names, _ := p.listFiles(cmp.Or(p.migrationsDir(), Dir), 0)
	return found && slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, first) })
}

// dropDuplicateFiles keeps one file per name or version: x.sql rather than x.sql.gz, and V1__x.sql rather than archive/V1__y.sql.
func (f *Folder) dropDuplicateFiles() {
	slices.SortFunc(f.files, func(a, b File) int {
		return cmp.Or(strings.Count(a.Name, "/")-strings.Count(b.Name, "/"), len(a.Name)-len(b.Name), cmp.Compare(b.Name, a.Name))
	})
	stems, versions := map[string]bool{}, map[string]int{}
	var kept []File
	for _, file := range f.files {
		prefix, version := parseFlywayName(file.Name)
		i, taken := versions[string(prefix)+version]
		taken = taken && version != "" && path.Dir(kept[i].Name) != path.Dir(file.Name)
		if taken && strings.Contains(kept[i].Name, "/") {
			kept[i].err = fmt.Errorf("%s has the same migration version: keep only the migrations directory for this database in the package", file.Path)
		}
		if taken || stems[migrationID(file.Name)] {
			f.omitted = append(f.omitted, Omission{file.Path, reasonDuplicate})
			continue
		}
		stems[migrationID(file.Name)], versions[string(prefix)+version] = true, len(kept)
		kept = append(kept, file)
	}
	f.files = kept
}

// analyzeFile reads a file, fills in its digest and the flags from its annotations, and returns its size.
func (f *Folder) analyzeFile(file *File) int {
	raw, err := readFile(f.pkg.Files, file.Path)
	if file.err = cmp.Or(file.err, err); errors.Is(err, errTooLarge) {
		return MaxBytes
	}
	text := normalizeText(raw)
	if file.Digest = digestOfTexts(crlfToLF(text)); f.layout == PlainLayout {
		file.Digest = digestOfTexts(raw)
	}
	if i := strings.IndexByte(text, 0); i >= 0 && (f.pkg.Dialect != MySQL || i < 2) { // MySQL dumps may contain zero bytes in binary strings
		file.err = fmt.Errorf("line %d has a zero byte: save the file as SQL text in UTF-8", 1+strings.Count(text[:i], "\n"))
	}
	if !f.isPackageRoot() {
		m, err := Read(file.Name, []byte(text[:min(len(text), maxHeader)]))
		file.Compatible, file.Alone, file.err = m.Compatible, m.Alone || f.configDisablesTransaction(file.Path), cmp.Or(file.err, err)
	}
	s := f.buildScript(*file, text)
	prefix, _ := parseFlywayName(file.Name)
	file.Alone, file.hasDown = s.outsideTransaction, s.hasDown
	file.variables = s.variables || (prefix != 0 || file.kind == kindFlywayCallback) && strings.Contains(s.text, "${")
	return len(raw)
}

func (f *Folder) configDisablesTransaction(name string) bool {
	conf, _ := readFile(f.pkg.Files, name+flywayConfigSuffix) // ignore errors, because most scripts have no settings file
	for line := range strings.Lines(normalizeText(conf)) {
		if strings.EqualFold(strings.Join(strings.Fields(line), ""), "executeInTransaction=false") {
			return true
		}
	}
	return false
}

func (f *Folder) buildScript(file File, text string) sqlScript {
	if file.kind == kindDownMigration {
		return sqlScript{hasDown: true}
	}
	s := f.pkg.Dialect.removeDownSections(text)
	s.outsideTransaction = s.outsideTransaction || file.Alone
	if f.pkg.Dialect != MySQL && !f.isPackageRoot() {
		s = f.pkg.Dialect.adaptToTransaction(s)
	}
	return s
}

// Text returns the SQL to run for a file.
func (f *Folder) Text(file File) (string, error) {
	raw, err := readFile(f.pkg.Files, file.Path)
	text := f.buildScript(file, normalizeText(raw)).text
	if f.pkg.Dialect == MySQL {
		text = withMySQLDelimiter(text)
	}
	return text, err
}

// Stream calls run with a reader for the file's Text. A large file that needs no rewriting is streamed from disk instead of kept in memory.
func (f *Folder) Stream(file File, run func(io.Reader) error) error {
	text, err := f.Text(file)
	if err != nil {
		return err
	}
	size, stored := len(text), sha256.New()
	if size < largeTextThresholdBytes {
		return run(strings.NewReader(text))
	}
	if _, err := copyDecompressedFile(stored, f.pkg.Files, file.Path); err != nil || shortHexDigest(stored) != digestOfTexts(text) {
		freeMemoryBeforeCopy(size)
		return run(strings.NewReader(text))
	}
	freeMemoryBeforeCopy(size)
	return withDecompressedReader(f.pkg.Files, file.Path, run)
}
