package inside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

// This file has the steps that database servers take in an order that hands over.

// withAdministrator lets this process into a server whatever its passwords are.
func withAdministrator(in activate.Instance, password string) activate.Instance {
	db, ok := process.DatabaseOf(in)
	if !ok {
		return in
	}
	options, binds := db.AdmitAdministrator(password), in.Spec.Launch.Binds.List()
	in.Spec.Args, in.Spec.Env, in.Spec.Files = slices.Concat(in.Spec.Args, options.Args), mergeMaps(in.Spec.Env, options.Env), mergeMaps(in.Spec.Files, nil)
	for at, content := range options.Files {
		name := "isonomia-copy-" + path.Base(at)
		in.Spec.Files[name], binds = content, append(binds, state.Bind{At: at, File: name, ReadOnly: true})
	}
	in.Spec.Launch.Binds = state.BindsOf(binds)
	return in
}

func (c *sandboxDrill) sessionWith(ctx context.Context, m drill.Member) (database.Session, error) {
	r, in := c.instanceOf(m)
	db, ok := c.databaseServerOf(m)
	if r.IsImageServer() {
		opened, err := process.OpenImage(in)
		if err != nil {
			return database.Session{}, err
		}
		db, ok = opened.Server, true
	}
	if !ok {
		return database.Session{}, errors.New("the service is no database that keeps its data in a volume")
	}
	p, err := c.findProcess(ctx, m, in)
	session := process.SessionWith(in, db, p.PID)
	session.AdminPassword = c.password
	session.OnDroppedSettings = func(names []string) { c.tell(drill.DroppingSettings, strings.Join(names, ", ")) }
	return session, err
}

// passOnDatabase has a server take its step, and returns those of its files that must not be handed over.
func (c *sandboxDrill) passOnDatabase(ctx context.Context, m drill.Member) (withheld []storedPlace, _ error) {
	step := m.Database.Step
	if step == "" {
		return nil, nil
	}
	session, err := c.sessionWith(ctx, m)
	if err != nil {
		return nil, err
	}
	if session.Engine != m.Database.Engine {
		return nil, fmt.Errorf("the service runs %s, but the source has %s", session.Engine, m.Database.Engine)
	}
	exchange := database.Exchange(filepath.Join(c.Dir, HandoverDir, m.Database.Name))
	if err := os.MkdirAll(string(exchange), 0o700); err != nil {
		return nil, err
	}
	c.sendProgress(step, m)
	switch step {
	case drill.SavingLogins:
		return nil, session.SaveLogins(ctx, exchange)
	case drill.Loading:
		err = session.Load(ctx, exchange)
	case drill.Detaching:
		err = session.Detach(ctx, exchange)
	}
	if err != nil {
		return nil, err
	}
	places, err := locate(ctx, session, m)
	if err != nil {
		return nil, err
	}
	switch step {
	case drill.Loading:
		return nil, session.Finish(ctx)
	case drill.Detaching, drill.SettingLogins:
		return nil, session.SetLogins(ctx, exchange)
	case drill.Dumping:
		return places, session.Dump(ctx, exchange)
	}
	return places, nil
}

// storedPlace is a place of a database, with a Dir that is relative to the data of a service.
type storedPlace struct {
	database.Place
	service string
}

// locate asks a server where its files are, and fails unless the order takes the volumes that its step needs.
func locate(ctx context.Context, session database.Session, m drill.Member) (all []storedPlace, _ error) {
	places, err := session.Places(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask where the database's files are: %w", err)
	}
	for _, p := range places {
		stored := placesInVolumes(p, m.Spec.Service, session.Volumes)
		all = append(all, stored...)
		isNeeded := p.Kind.IsNeeded() && m.Database.Step != drill.Locating && (m.Database.Step != drill.Dumping || p.Kind == database.DataDirectory)
		if !isNeeded || m.Spec.IsImageServer() { // the module of such a server hands over its files
			continue
		}
		if i, _ := database.VolumeAt(session.Volumes, p.Dir); i < 0 {
			return nil, fmt.Errorf("the database has data in %s, which is in no volume: mount one there", p.Dir)
		}
		if i := slices.IndexFunc(stored, func(s storedPlace) bool { return !slices.Contains(m.Database.Volumes, s.service) }); i >= 0 {
			return nil, fmt.Errorf("the database has data in %s, so the data of %s cannot be left out", p.Dir, stored[i].service)
		}
	}
	return all, nil
}

// placesInVolumes returns a place as the volume that has it sees it, and the writable volumes that are mounted in it.
func placesInVolumes(p database.Place, service string, volumes []state.Bind) (all []storedPlace) {
	holder, below := database.VolumeAt(volumes, p.Dir)
	for i, v := range volumes {
		stored := storedPlace{p, cmp.Or(v.Shared, service)}
		switch {
		case v.ReadOnly:
			continue
		case i == holder:
			stored.Dir = path.Join(v.Own, v.Subpath, below)
		case p.Pattern == "" && rights.IsWithin(v.At, p.Dir):
			stored.Dir = path.Join(".", v.Own, v.Subpath)
		case path.Dir(v.At) == p.Dir && p.Has(path.Base(v.At)): // one mounted file
			stored.Dir, stored.Pattern = path.Join(".", v.Own, v.Subpath), ""
		default:
			continue
		}
		all = append(all, stored)
	}
	return all
}

// removeFrom deletes the files of a place from its service's data.
func (p storedPlace) removeFrom(root *os.Root) error {
	if p.Pattern == "" && p.Dir != "." {
		return root.RemoveAll(p.Dir)
	}
	entries, err := fs.ReadDir(root.FS(), p.Dir)
	if errors.Is(err, fs.ErrNotExist) { // it was in another place
		return nil
	}
	for _, e := range entries {
		if p.Has(e.Name()) {
			err = errors.Join(err, root.RemoveAll(path.Join(p.Dir, e.Name())))
		}
	}
	return err
}
