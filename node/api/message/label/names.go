package label

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// explicitVolumePrefix tells the volume db from the service db. No name of a Compose service has a colon.
const explicitVolumePrefix = "volume:"

// ModelName converts a Compose name to a valid model name. It must depend only on its argument, because volumes' data is looked up by that name.
func ModelName(written string) string {
	name := strings.Trim(strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(written)), "-")
	if name == "" || len(name) > state.MaxNameLength {
		return WithHashSuffix(name, written)
	}
	return name
}

// WithHashSuffix returns a model name that begins with name, and differs for each value of of.
func WithHashSuffix(name, of string) string {
	suffix := fmt.Sprintf("-%.4x", sha256.Sum256([]byte(of)))
	return strings.TrimPrefix(name[:min(len(name), state.MaxNameLength-len(suffix))]+suffix, "-")
}

// Resolve returns the model's service for a name that a user has typed, or the name itself if the system has none. A service goes before a volume of the
// same name, so that repeating "undeploy db" never removes the volume db. So isService must also know the services that were removed.
func (s Set) Resolve(typed string, isService func(service string) bool) string {
	if !s.Compose || typed == "" || s.IsStorage(typed) {
		return typed
	}
	if isPlain := !strings.HasPrefix(typed, ".") && !strings.ContainsAny(typed, "/: "); isPlain && isService(ModelName(typed)) {
		return ModelName(typed)
	}
	return cmp.Or(s.Find(typed), typed)
}

// ResolveData is Resolve for a command that works on data: a volume goes before a service of the same name that has no data.
func (s Set) ResolveData(typed string, isService func(service string) bool) string {
	return s.Resolve(typed, func(service string) bool {
		return s.HasData != nil && s.HasData(service) || s.Find(typed) == "" && isService(service)
	})
}

// Name returns what a user types for a service in a command that works on data, such as db_data or ./images.
func (s Set) Name(service string) string {
	_, name, isStorage := strings.Cut(s.Of(service), " ")
	if !isStorage {
		return s.Of(service)
	}
	for _, candidate := range []string{name, explicitVolumePrefix + name} {
		if s.ResolveData(candidate, func(string) bool { return false }) == service {
			return candidate
		}
	}
	return service // other data has taken over its name
}

// ExplicitName is Name for any command: a service of the same name cannot be mistaken for the volume.
func (s Set) ExplicitName(service string) string {
	name := s.Name(service)
	if s.Services[service] == Volume(name) && !strings.Contains(name, "/") {
		return explicitVolumePrefix + name
	}
	return name
}
