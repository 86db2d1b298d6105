// Package secrets encrypts and decrypts secrets. In State each value is encrypted with its own key. That key is
// encrypted for the managers, and for each node that is to run a service with the value.
package secrets

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// Replica is this node's copy of State, and the way to change it.
type Replica interface {
	State() *state.State
	Propose(context.Context, ...state.Command) ([]state.Result, error)
	Wait(ctx context.Context, index uint64) (*state.State, error)
}

// Config is what a Vault needs.
type Config struct {
	Identity *mesh.Identity
	Replica  Replica
	// Keys returns the keys with which managers encrypt, the present one first. Only the leader surely has them.
	Keys func(state.Cluster) ([][]byte, error)
	Emit func(api.Event)
	// AskKey has the leader let this node read the snapshots of a component: see Grant.
	AskKey  func(ctx context.Context, component string) (index uint64, err error)
	UseKeys func(keys ...[32]byte) error // has the store of this node read snapshots with them
	// Recovery makes a recovery key, and the text for the operator to keep.
	Recovery func(state.Cluster) (text []byte, r state.Recovery, err error)
	// RecoveryOf returns the record of a recovery key that exists.
	RecoveryOf func(state.Cluster, trust.RecoveryKey) (state.Recovery, error)
}

// Vault decrypts the secrets that this node may read. On the leader it also changes secrets.
type Vault struct {
	cfg Config

	needed memo.Last[state.Table[state.InstanceSpec], bool] // of needSecrets

	known knownKeys

	recovering sync.Mutex // a confirmation must not bring back a key that was replaced meanwhile
	granting   sync.Mutex // held while the leader lets a node read snapshots

	using  sync.Mutex // guards what follows
	used   state.Table[state.StateKeys]
	opened map[string]bool // keys of states that the store has
}

// New returns a Vault.
func New(cfg Config) *Vault {
	v := &Vault{cfg: cfg}
	v.cfg.Keys = v.known.managersKeysBy(cfg.Keys, cfg.Identity)
	return v
}

func (v *Vault) keyring() keyring.Keyring { return keyring.New(v.cfg.Replica.State, v.cfg.Keys) }

// setTries bounds the retries of Set when others set the same secret concurrently.
const setTries = 5

// purpose returns the text that binds a ciphertext to one version of a secret.
func purpose(system, name string, number uint64) string {
	return fmt.Sprintf("isonomia secret %s/%s/%d", system, name, number)
}

// Set gives a secret another value, unless it has that one already. Only the leader can.
func (v *Vault) Set(ctx context.Context, req api.SecretRequest) (out api.SecretSet, err error) {
	all, err := v.SetAll(ctx, api.SecretsRequest{System: req.System, By: req.By, Values: map[string][]byte{req.Name: req.Value}})
	if err != nil {
		return out, err
	}
	return all[0], nil
}

// SetAll is Set for several secrets. All are checked first, and written in one log entry.
func (v *Vault) SetAll(ctx context.Context, req api.SecretsRequest) ([]api.SecretSet, error) {
	for range setTries {
		out, cmds, err := v.changes(v.cfg.Replica.State(), req)
		if err != nil || len(cmds) == 0 {
			return out, err
		}
		results, err := v.cfg.Replica.Propose(ctx, cmds...)
		if err != nil {
			return nil, err
		}
		stale := false
		for i, res := range results {
			if res.Err() == nil {
				v.Announce(cmds[i].(state.SetSecret))
			}
			stale, err = stale || res.Code == state.ErrStale, cmp.Or(err, res.Err())
		}
		if stale {
			continue
		}
		for i := range out {
			out[i].Index = results[0].Index
		}
		return out, err
	}
	return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("other users were setting secret %s at the same time", strings.Join(state.SortedKeys(req.Values), " or ")), Hint: "Try again."}
}

// changes returns an answer for each name, and a command for each secret whose value differs.
func (v *Vault) changes(s *state.State, all api.SecretsRequest) (out []api.SecretSet, cmds []state.Command, err error) {
	for _, name := range state.SortedKeys(all.Values) {
		req := api.SecretRequest{System: all.System, Name: name, Value: all.Values[name], By: all.By}
		if err := check(req); err != nil {
			return nil, nil, err
		}
		others, err := v.otherSecretsOfVariable(s, all.System, name)
		if err != nil {
			return nil, nil, err
		}
		set := api.SecretSet{System: req.System, Name: name, Version: s.Secrets.At(state.SecretKey(req.System, name)).Newest().Number, Unchanged: true,
			Index: s.Index, Warning: hiddenBytes(req), Services: state.SecretUsers(s, req.System, name), Ingresses: s.Systems.At(req.System).IngressesUsing(name)}
		for _, req.Name = range append(slices.DeleteFunc(others, func(other string) bool { return all.Values[other] != nil }), name) {
			cmd, differs, err := v.replace(s, req)
			if err != nil {
				return nil, nil, err
			}
			if differs {
				cmds, set.Unchanged = append(cmds, cmd), false
			}
			if req.Name != name {
				set.Copies = append(set.Copies, req.Name)
				set.Services = slices.Compact(slices.Sorted(slices.Values(append(set.Services, state.SecretUsers(s, req.System, req.Name)...))))
			} else if differs {
				set.Version = cmd.Version.Number
			}
		}
		out = append(out, set)
	}
	return out, cmds, nil
}

// replace returns the command with which a person gives one secret a value, unless the secret has that value already.
func (v *Vault) replace(s *state.State, req api.SecretRequest) (cmd state.SetSecret, differs bool, err error) {
	secret := s.Secrets.At(state.SecretKey(req.System, req.Name))
	have := v.valueOrNil(secret, secret.Newest())
	if bytes.Equal(have, req.Value) {
		return cmd, false, nil
	}
	cmd = state.SetSecret{System: req.System, Name: req.Name}
	if cmd.Version, err = v.seal(s, req, secret.NextNumber()); err == nil && have != nil {
		cmd.Version.Replaced, err = v.keyring().Seal(hashOf(have), replacedPurpose(req.System, req.Name))
	}
	return cmd, true, err
}

// SealAll encrypts the next versions of a system's secrets, for a generation to set. Only the leader can.
func (v *Vault) SealAll(s *state.State, system, by string, values map[string][]byte) (all []state.SetSecret, err error) {
	for _, name := range state.SortedKeys(values) {
		req := api.SecretRequest{System: system, Name: name, Value: values[name], By: by}
		if err := check(req); err != nil {
			return nil, err
		}
		sealed, err := v.seal(s, req, s.Secrets.At(state.SecretKey(system, name)).NextNumber())
		if err != nil {
			return nil, err
		}
		all = append(all, state.SetSecret{System: system, Name: name, Version: sealed})
	}
	return all, nil
}

// Announce emits the events for secrets that were set. Of a deployment's secrets, only a few are worth an event: a project may have thousands.
func (v *Vault) Announce(all ...state.SetSecret) {
	const most = 20
	named := slices.DeleteFunc(slices.Clone(all), func(c state.SetSecret) bool { return state.IsSealedText(c.Name) })
	if len(named) > most {
		v.cfg.Emit(api.Event{Kind: "secret", System: named[0].System, By: named[0].Version.By, Message: fmt.Sprintf("%d secrets have new versions now", len(named))})
		return
	}
	for _, c := range named {
		v.cfg.Emit(api.Event{Kind: "secret", System: c.System, By: c.Version.By, Message: fmt.Sprintf("secret %s has version %d now", c.Name, c.Version.Number)})
	}
}

// hiddenBytes warns of a value that is not what an editor shows. The value stays as it is: any byte may be part of a key.
func hiddenBytes(req api.SecretRequest) string {
	what := textfile.Describe(req.Value)
	if what == "" {
		return ""
	}
	return fmt.Sprintf("the value of %s %s, and a secret is stored byte for byte. If that is not intended, save the value as UTF-8 without a byte order mark and with LF line ends, "+
		"as dos2unix FILE does, and set it again", req.Name, what)
}

var plainText = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func check(req api.SecretRequest) error {
	switch {
	case !state.ValidSecret(req.Name) && !state.IsMadeSecret(req.Name):
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid name for a secret", req.Name), Hint: "Use letters, digits, hyphens and underscores; the first character must be a letter."}
	case len(req.Value) == 0:
		return &api.Error{Code: api.CodeUsage, Message: "the secret's value is empty", Hint: "Give the value on standard input, or with --file FILE."}
	case state.IsLogin(req.Name) && !plainText.Match(bytes.TrimRight(req.Value, "\r\n")):
		return &api.Error{Code: api.CodeUsage, Message: strings.TrimSuffix(fmt.Sprintf("secret %s is part of a URL, and its value has characters that a URL cannot contain; %s", req.Name, hiddenBytes(req)), "; "),
			Hint: "Use letters, digits, hyphens and underscores only."}
	case len(req.Value) > state.MaxSecret:
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a secret can have at most %d KB, and this value has %d", state.MaxSecret>>10, (len(req.Value)+1023)>>10)}
	}
	return nil
}

// seal encrypts a value for managers, and for the nodes whose services already use the secret.
func (v *Vault) seal(s *state.State, req api.SecretRequest, number uint64) (out state.SecretVersion, err error) {
	what, key := purpose(req.System, req.Name, number), make([]byte, 32)
	_, _ = rand.Read(key) // never fails (crypto/rand)
	out = state.SecretVersion{Number: number, At: time.Now().UTC(), By: req.By, Readers: map[string][]byte{}}
	if out.Box, err = keyring.Encrypt(key, req.Value, what); err != nil {
		return out, err
	}
	if out.Key, err = v.keyring().Seal(key, what); err != nil {
		return out, err
	}
	for r := range s.SystemRefs(req.System) {
		if _, uses := r.Spec.Secrets[req.Name]; !uses || r.Obsolete || !s.IsMember(r.Node) || out.Readers[r.Node] != nil {
			continue
		}
		if out.Readers[r.Node], err = mesh.Seal(s.Nodes.At(r.Node).SealKey, what, key); err != nil {
			return out, err
		}
	}
	return out, nil
}

// keyOf opens the key of a version as a manager.
func (v *Vault) keyOf(what string, version state.SecretVersion) (key []byte, err error) {
	if key, err = v.keyring().Open(version.Key, what); key != nil || err != nil {
		return key, err
	}
	return nil, errors.New("the managers can no longer decrypt the secret: set it again")
}

func (v *Vault) reveal(system, name string, version state.SecretVersion) ([]byte, error) {
	what := purpose(system, name, version.Number)
	key, err := v.keyOf(what, version)
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", name, err)
	}
	return keyring.Decrypt(key, version.Box, what)
}

// Reveal returns a value. Only the leader can.
func (v *Vault) Reveal(_ context.Context, req api.SecretRequest) (out api.SecretValue, err error) {
	s := v.cfg.Replica.State()
	secret := s.Secrets.At(state.SecretKey(req.System, req.Name))
	version := secret.Newest()
	if req.Version > 0 {
		version, _ = secret.Version(req.Version)
	}
	switch {
	case len(secret.Versions) == 0:
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no secret %q in system %s", req.Name, req.System), Hint: "See isonomia secret list."}
	case version.Box == nil:
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("version %d of secret %s is not kept", req.Version, req.Name), Hint: "See isonomia secret history " + req.Name + "."}
	}
	out = api.SecretValue{System: req.System, Name: req.Name, Version: version.Number}
	out.Value, err = v.reveal(req.System, req.Name, version)
	return out, err
}

// needSecrets reports whether any spec uses a secret. Specs change only with a generation, so the answer saves a scan after each log entry.
func needSecrets(specs state.Table[state.InstanceSpec]) bool {
	for _, r := range specs.Refs("") {
		if len(r.Spec.Secrets) > 0 {
			return true
		}
	}
	return false
}

// maxSeals bounds one entry of the log.
const maxSeals = 1000

// Seals returns the commands that give nodes access to their services' secrets, and that create missing passwords. It
// works only on the leader.
func (v *Vault) Seals(s *state.State) (cmds []state.Command, err error) {
	missing, out, made := state.UnsealedIngressSecrets(s), state.SealSecrets{}, map[string]bool{}
	if v.needed.Get(s.Specs, needSecrets) {
		missing = append(state.UnsealedSecrets(s), missing...)
	}
	for _, seal := range missing[:min(len(missing), maxSeals)] {
		if key := state.SecretKey(seal.System, seal.Name); !s.Secrets.Has(key) {
			if made[key] {
				continue
			}
			password, makeErr := v.seal(s, api.SecretRequest{System: seal.System, Name: seal.Name, Value: []byte(rand.Text()), By: "isonomia"}, 1)
			if made[key], err = true, errors.Join(err, makeErr); makeErr == nil {
				cmds = append(cmds, state.SetSecret{System: seal.System, Name: seal.Name, Version: password})
			}
			continue
		}
		what := purpose(seal.System, seal.Name, seal.Number)
		version, _ := s.Secrets.At(state.SecretKey(seal.System, seal.Name)).Version(seal.Number)
		key, keyErr := v.keyOf(what, version)
		if keyErr == nil {
			seal.Key, keyErr = mesh.Seal(s.Nodes.At(seal.Node).SealKey, what, key)
		}
		if keyErr != nil { // others may be readable
			err = fmt.Errorf("let %s read secret %s of system %s: %w", s.NodeName(seal.Node), seal.Name, seal.System, keyErr)
			continue
		}
		out.Seals = append(out.Seals, seal)
	}
	if len(out.Seals) > 0 {
		cmds = append(cmds, out)
	}
	return cmds, err
}

// Open returns the values that an instance on this node is given, by name.
func (v *Vault) Open(s *state.State, r state.InstanceSpec) (map[string][]byte, error) {
	if o, ok := s.OpenOneOff(r.Key); ok {
		return v.openOneOff(o)
	}
	values := map[string][]byte{}
	for _, name := range state.SortedKeys(r.Spec.Secrets) {
		version, _ := s.Secrets.At(state.SecretKey(r.System, name)).Version(r.Spec.Secrets[name])
		value, err := v.own(r.System, name, version)
		if err != nil {
			return nil, err
		}
		values[name] = value
	}
	return values, nil
}

func (v *Vault) own(system, name string, version state.SecretVersion) ([]byte, error) {
	what := purpose(system, name, version.Number)
	if version.Box == nil {
		return nil, fmt.Errorf("secret %s is not set, or was changed: isonomia secret set %s", name, name)
	}
	key, err := v.known.openAs(v.cfg.Identity, what, version.Readers[v.cfg.Identity.ID])
	if err != nil {
		return nil, fmt.Errorf("secret %s cannot be read on this node yet: %w", name, err)
	}
	return keyring.Decrypt(key, version.Box, what)
}

// Fill puts the newest values that this node can read into settings that were written down with placeholders.
func (v *Vault) Fill(system string, settings map[string]string) map[string]string {
	values := map[string][]byte{}
	for _, text := range settings {
		for _, name := range state.SecretsIn(text) {
			versions := v.cfg.Replica.State().Secrets.At(state.SecretKey(system, name)).Versions
			for _, version := range versions {
				if value, err := v.own(system, name, version); err == nil {
					values[name] = value
				}
			}
		}
	}
	if len(values) == 0 {
		return settings
	}
	out := map[string]string{}
	for k, text := range settings {
		out[k] = state.FillSecrets(text, values)
	}
	return out
}

// List describes a system's secrets, without their values. It leaves out the sealed text of a Compose file, which is part of the model.
func List(s *state.State, system string) []api.Secret {
	out := []api.Secret{}
	for _, secret := range s.Secrets.Prefix(state.SecretKey(system, "")) {
		if state.IsSealedText(secret.Name) {
			continue
		}
		row := api.Secret{System: system, Name: secret.Name, Version: secret.Newest().Number, Services: state.SecretUsers(s, system, secret.Name), Nodes: []string{}}
		row.Ingresses = s.Systems.At(system).IngressesUsing(secret.Name)
		for id := range secret.Newest().Readers {
			if !s.Nodes.At(id).Server {
				row.Nodes = append(row.Nodes, s.NodeName(id))
			}
		}
		slices.Sort(row.Nodes)
		for _, v := range slices.Backward(secret.Versions) {
			row.Versions = append(row.Versions, api.SecretVersion{Version: v.Number, At: v.At, By: v.By, Kept: v.Box != nil})
		}
		out = append(out, row)
	}
	return out
}
