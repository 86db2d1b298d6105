package state

import "slices"

// The secrets of a deploy are set by the commit of its generation, and stay on trial until the system settles. A rollback
// before that makes their earlier versions the present ones again. So the instances that had those keep their keys.

// settledNumber returns the version that stays if the deploy under way fails; 0 = none.
func (s Secret) settledNumber() uint64 {
	if s.OnTrial {
		return s.Earlier
	}
	return s.Newest().Number
}

// WithoutTrialSecrets returns the State on which to compose a rollback, and the names of the secrets that go back in it.
func WithoutTrialSecrets(s *State, system string) (_ *State, withdrawn []string) {
	next := *s
	for key, secret := range s.Secrets.Prefix(SecretKey(system, "")) {
		earlier, kept := secret.Version(secret.Earlier)
		if !secret.OnTrial || !kept {
			continue
		}
		next.Secrets = next.Secrets.Set(key, secret.withPresent(earlier))
		withdrawn = append(withdrawn, secret.Name)
	}
	return &next, withdrawn
}

// withPresent returns the secret with one of its versions as the present one, and not on trial.
func (s Secret) withPresent(version SecretVersion) Secret {
	others := slices.DeleteFunc(slices.Clone(s.Versions), func(v SecretVersion) bool { return v.Number == version.Number })
	return Secret{System: s.System, Name: s.Name, Versions: append(others, version)}
}

// WithRestoredSecrets returns the State in which these versions of a system's secrets are the present ones again. They are on
// trial, so a rollback that fails undoes this too. ok is false if the value of one of them is no longer kept.
func WithRestoredSecrets(s *State, system string, versions map[string]uint64) (_ *State, ok bool) {
	next := *s
	for _, name := range SortedKeys(versions) {
		secret := s.Secrets.At(SecretKey(system, name))
		version, _ := secret.Version(versions[name])
		if version.Box == nil {
			return s, false
		}
		restored := secret.withPresent(version)
		restored.OnTrial = true
		restored.Earlier = secret.settledNumber()
		next.Secrets = next.Secrets.Set(SecretKey(system, name), restored)
	}
	return &next, true
}

// presentSecretVersions returns the present version of each secret of a system, by name; nil if the system has no secrets.
func presentSecretVersions(s *State, system string) (versions map[string]uint64) {
	for _, secret := range s.Secrets.Prefix(SecretKey(system, "")) {
		if versions == nil {
			versions = map[string]uint64{}
		}
		versions[secret.Name] = secret.Newest().Number
	}
	return versions
}

// commitSecrets makes all of a generation's changes to secrets, or none.
func commitSecrets(s *State, p Pending) Result {
	if s.Version < TrialSecretsVersion {
		return Result{}
	}
	next := new(*s)
	if p.Begin.WithdrawsSecrets {
		next, _ = WithoutTrialSecrets(s, p.Begin.System)
	}
	if s.Version >= ProjectFilesVersion {
		var kept bool
		if next, kept = WithRestoredSecrets(next, p.Begin.System, p.Begin.RestoresSecrets); !kept {
			return refuse(ErrStale, "a secret was changed meanwhile")
		}
	}
	for _, part := range p.Parts {
		for _, c := range part.Secrets {
			c.System = p.Begin.System
			if res := putSecret(next, c, true); res.Code != OK {
				return res
			}
		}
	}
	s.Secrets = next.Secrets
	return Result{}
}

// settleSecrets ends the trials. A secret that only a failed deploy had is deleted now, when its instances are gone.
func settleSecrets(s *State, in Intent) {
	wentBack := in.Kind == KindAuto || in.Kind == KindRollback
	for key, secret := range s.Secrets.Prefix(SecretKey(in.System, "")) {
		if !secret.OnTrial {
			continue
		}
		unused := len(SecretUsers(s, in.System, secret.Name))+len(s.Systems.At(in.System).IngressesUsing(secret.Name)) == 0
		if wentBack && secret.Earlier == 0 && unused {
			s.Secrets = s.Secrets.Delete(key)
			continue
		}
		secret.OnTrial, secret.Earlier = false, 0
		s.Secrets = s.Secrets.Set(key, secret)
	}
}
