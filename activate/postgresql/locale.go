package postgresql

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// setLocale gives the description the locale of an instance's settings, if they name one. major is the server's version.
func (d *description) setLocale(in activate.Instance, major int) error {
	switch locale := types.Locale.In(in.Settings); {
	case locale == "":
	case !types.IsLanguageTag(locale):
		d.Encoding, d.Provider, d.Collate, d.CType, d.Locale, d.Rules = "", "c", locale, locale, "", ""
	case major < providersSince:
		return activate.Untried(fmt.Errorf("%s = %q needs PostgreSQL %d, and the server has version %d: name a locale of the machine, such as \"de_DE.UTF-8\"", types.Locale, locale, providersSince, major))
	default:
		d.Encoding, d.Provider, d.Collate, d.CType, d.Locale, d.Rules = "UTF8", "i", "", "", locale, ""
	}
	return nil
}

// newOptions returns those of CREATE DATABASE for an instance that has no data yet.
func (s server) newOptions(ctx context.Context, in activate.Instance) (string, error) {
	if types.Locale.In(in.Settings) == "" {
		return "", nil
	}
	major, err := s.names(ctx, "SELECT json_build_array(current_setting('server_version_num')::int / 10000);")
	if err != nil {
		return "", err
	}
	var d description
	version := pglocal.Major(strings.Join(major, ""))
	err = d.setLocale(in, version)
	return d.create(nil, version), err
}
