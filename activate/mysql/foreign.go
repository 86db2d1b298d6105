package mysql

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
)

// An imported dump, from a file or from another cluster, must bring no rights. A dump is a program, and its triggers, views and events run
// with the rights of their definer. So it is loaded by an account that may use only this database, and that account stays their definer.

const ownerEnd = ".owner" // the account's name is the database's name plus this suffix

// fromElsewhere reports whether a payload was imported. This cluster's own snapshots always have facts.
func fromElsewhere(p activate.Payload) bool { return p.Facts == nil }

// asOwner calls work with the component's owner account, which has rights only on the database called name.
func (s server) asOwner(ctx context.Context, component, name string, work func(own server) error) error {
	own := s
	own.as, own.secret = component+ownerEnd, newPassword()
	who := account(own.as, "localhost")
	_, err := s.ask(ctx, fmt.Sprintf("CREATE USER IF NOT EXISTS %[1]s;\nALTER USER %[1]s IDENTIFIED BY %[2]s ACCOUNT UNLOCK;\nGRANT %[3]s TO %[1]s;", who, literal(own.secret), allOn(name)))
	if err != nil {
		return fmt.Errorf("make account %s: %w", who, err)
	}
	defer func() { // it stays the definer of what it made, and is granted the component's database like others
		_, _ = s.ask(context.WithoutCancel(ctx), fmt.Sprintf("ALTER USER %s ACCOUNT LOCK;\nREVOKE %s FROM %[1]s;", who, allOn(name)))
	}()
	return work(own)
}

// fillForeign loads an imported payload into the empty database called name. It then reads the definitions back from
// the server, so that the administrator never runs imported text.
func (c *component) fillForeign(ctx context.Context, name string, p activate.Payload) (*definitions, error) {
	var said definitions
	files := []string{tablesFile, rowsFile}
	b, err := os.ReadFile(filepath.Join(p.Dir, definitionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		files, err = []string{plainFile}, nil
	} else if err == nil {
		err = json.Unmarshal(b, &said)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s of the payload: %w", definitionsFile, err)
	}
	if said.Charset != "" {
		if _, err := c.ask(ctx, fmt.Sprintf("ALTER DATABASE %s CHARACTER SET %s COLLATE %s;", identifier(name), literal(said.Charset), literal(said.Collation))); err != nil {
			return nil, err
		}
	}
	err = c.asOwner(ctx, c.name, name, func(own server) error {
		for _, file := range files {
			f, err := os.Open(filepath.Join(p.Dir, file))
			if err == nil {
				err = own.runForeign(ctx, name, f)
				f.Close()
			}
			if err != nil {
				return err
			}
		}
		if err := own.runForeign(ctx, name, strings.NewReader(said.Programs)); err != nil {
			return err
		}
		for i := range said.Views {
			said.Views[i].Definer = own.as + "@localhost"
		}
		if err := own.makeViews(ctx, name, said.Views); err != nil {
			return err
		}
		return own.runForeign(ctx, name, strings.NewReader(said.Events))
	})
	if err != nil {
		return nil, err
	}
	d, err := c.define(ctx, c.name, name) // the grants on the component's database stay
	if err != nil {
		return nil, err
	}
	d.Own = true
	d.Accounts = slices.DeleteFunc(d.Accounts, func(g grant) bool { return g.User == c.name+ownerEnd })
	d.Accounts = append(d.Accounts, grant{User: c.name + ownerEnd, Host: "localhost", Privileges: "ALL PRIVILEGES"})
	return d, nil
}

// runForeign is like run, but removes the DEFINER clauses of the dump.
func (s server) runForeign(ctx context.Context, database string, dump io.Reader) error {
	r, w := io.Pipe()
	defer r.Close() // so that copying ends with the client
	go func() { w.CloseWithError(withoutDefiners(w, dump)) }()
	return s.run(ctx, database, r)
}

// definer matches a DEFINER clause as mariadb-dump and mysqldump write it.
var definer = regexp.MustCompile("(?i)\\bDEFINER\\s*=\\s*`(?:[^`]|``)*`@`(?:[^`]|``)*`")

// withoutDefiners copies a dump. Only lines that define something are looked at: rows stay as they are.
func withoutDefiners(w io.Writer, r io.Reader) error {
	in, out := bufio.NewReaderSize(r, 1<<16), bufio.NewWriterSize(w, 1<<16)
	for start := true; ; {
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		if start && (bytes.HasPrefix(line, []byte("/*!5")) || bytes.HasPrefix(line, []byte("CREATE "))) {
			line = definer.ReplaceAll(line, nil)
		}
		if _, err := out.Write(line); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			return out.Flush()
		}
		start = err == nil
	}
}
