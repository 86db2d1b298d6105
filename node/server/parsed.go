package server

import (
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
)

// ParseModel is config.ParseKnown, called once for each content. Callers must not change the model.
func ParseModel(src state.Source) (*config.Model, config.Diagnostics) { return parsed.Model(src) }
