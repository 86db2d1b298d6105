package database

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file copies the contents of a temporary server into another one, which keeps its own logins. The servers never run at the same time, so what
// passes between them is in an Exchange.

// Exchange is a directory that only the caller can read.
type Exchange string

// The files of an Exchange. The dump of each database has the database's position in namesFile as its name.
const (
	namesFile    = "databases"
	rolesFile    = "roles"
	loginsFile   = "logins"
	mainFile     = "main"
	settingsFile = "settings"
	schemaFile   = "schema"
)

func (x Exchange) path(name string) string { return filepath.Join(string(x), name) }

// copier is an engine whose contents can be copied as a dump.
type copier interface {
	// logInToCopy returns the arguments and variables with which the engine's programs reach all data.
	logInToCopy(context.Context, Session) (Command, error)
	listDatabases(context.Context, Session, Command) ([]string, error)
	// mainDatabase returns the database that the image's variables name, or "".
	mainDatabase(context.Context, Session) string
	dump(ctx context.Context, s Session, login Command, databases []string, to Exchange) error
	load(ctx context.Context, s Session, login Command, databases []string, from Exchange) error
	// listPlaces returns the data directory first. The other paths may be relative to it.
	listPlaces(context.Context, Session, Command) ([]Place, error)
	saveLogins(ctx context.Context, s Session, login Command, to Exchange) error
	// setLogins may end the login.
	setLogins(ctx context.Context, s Session, login Command, dataDir string, from Exchange) error
}

func (s Session) beginCopy(ctx context.Context) (copier, Command, error) {
	c, ok := engines[s.Engine].(copier)
	if !ok {
		return nil, Command{}, fmt.Errorf("the data of %s cannot be dumped", s.Engine)
	}
	s.awaitRecovery(ctx)
	login, err := c.logInToCopy(ctx, s)
	return c, login, err
}

// Dump writes all databases into an Exchange, without passwords. It may change the data, so use it only on a temporary server.
func (s Session) Dump(ctx context.Context, to Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	databases, err := c.listDatabases(ctx, s, login)
	if err != nil {
		return err
	}
	if err := os.WriteFile(to.path(namesFile), []byte(strings.Join(databases, "\x00")), 0o600); err != nil {
		return err
	}
	return c.dump(ctx, s, login, databases, to)
}

// Load loads the result of Dump into a new temporary server. Call Finish afterwards.
func (s Session) Load(ctx context.Context, from Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	names, err := os.ReadFile(from.path(namesFile))
	if err != nil {
		return err
	}
	databases := strings.FieldsFunc(string(names), func(r rune) bool { return r == 0 })
	if err := checkMainDatabase(c.mainDatabase(ctx, s), databases); err != nil {
		return err
	}
	return c.load(ctx, s, login, databases, from)
}

// Finish removes from a server's data the login that AdmitAdministrator has added.
func (s Session) Finish(ctx context.Context) error {
	if s.Engine != state.EngineMySQL {
		return nil
	}
	_, login, err := s.beginCopy(ctx)
	if err == nil {
		_, err = s.runScript(ctx, unloggedSQL+dropAdministratorSQL, login, "mariadb", "mysql")
	}
	return err
}

// SaveLogins writes the server's logins into an Exchange, with the hashes of their passwords.
func (s Session) SaveLogins(ctx context.Context, to Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	return c.saveLogins(ctx, s, login, to)
}

// SetLogins gives a temporary server the result of SaveLogins in place of all its passwords, and deletes the logs that may have those.
// The server may then refuse this Session.
func (s Session) SetLogins(ctx context.Context, from Exchange) error {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return err
	}
	places, err := s.places(ctx, c, login)
	if err == nil {
		err = c.setLogins(ctx, s, login, places[0].Dir, from)
	}
	if err != nil {
		return err
	}
	return s.removeLogs(places)
}

// ErrOtherDatabase means that the copy's variables name a database which the source lacks, so that its application would find no data.
var ErrOtherDatabase = errors.New("the source has no database of the name that the copy's variables give")

// IsOtherDatabase reports whether the text of an error, which has left its sandbox, is that of ErrOtherDatabase.
func IsOtherDatabase(text string) bool { return strings.Contains(text, ErrOtherDatabase.Error()) }

func checkMainDatabase(name string, databases []string) error {
	if name == "" || slices.Contains(databases, name) {
		return nil
	}
	return fmt.Errorf("%w, %.80q: it has %.200q", ErrOtherDatabase, name, databases)
}

// runInto runs a program whose output becomes a file.
func (s Session) runInto(ctx context.Context, file string, c Command, programs ...string) (err error) {
	if c.Stdout, err = os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil { //nolint:gosec // a file of the Exchange
		return err
	}
	_, err = s.runFirstAvailableProgram(ctx, c, programs...)
	return errors.Join(err, c.Stdout.Close())
}

// runFrom runs a program that reads a file, and then deletes the file, which may be large.
func (s Session) runFrom(ctx context.Context, file string, c Command, programs ...string) (err error) {
	if c.Stdin, err = os.Open(file); err != nil { //nolint:gosec // a file of the Exchange
		return err
	}
	c.Discard = true
	_, err = s.runFirstAvailableProgram(ctx, c, programs...)
	return errors.Join(err, c.Stdin.Close(), os.Remove(file))
}

// runScript is like runFrom for a text, which may have the hashes of passwords.
func (s Session) runScript(ctx context.Context, script string, c Command, programs ...string) (res Result, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return res, err
	}
	go func() {
		_, _ = io.WriteString(w, script) // a program that reads only a part reports why
		_ = w.Close()
	}()
	c.Stdin = r
	res, err = s.runFirstAvailableProgram(ctx, c, programs...)
	return res, errors.Join(err, r.Close())
}

func dumpFile(x Exchange, position int) string { return x.path(strconv.Itoa(position)) }
