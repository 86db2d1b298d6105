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
		others := slices.DeleteFunc(slices.Clone(secret.Versions), func(v SecretVersion) bool { return v.Number == earlier.Number })
		next.Secrets = next.Secrets.Set(key, Secret{System: system, Name: secret.Name, Versions: append(others, earlier)})
		withdrawn = append(withdrawn, secret.Name)
	}
	return &next, withdrawn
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
