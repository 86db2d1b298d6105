package config

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// readLogging reads the attributes log_driver and log_options of a run block.
func (r *reader) readLogging(c content) (l state.Logging) {
	const local = "local"
	drivers := []string{local, string(state.LogJournald), string(state.LogSyslog), string(state.LogNone)}
	if driver := r.oneOf(c.has("log_driver"), drivers, local, "log_driver cannot be %q"); driver != local {
		l.Driver = state.LogDriver(driver)
	}
	isValid := true
	l.Options = sortedLines(r.pairsOf(c.has("log_options")), func(option pair) string {
		if err := logging.CheckOption(l.Driver, option.key.text, option.value.text); err != nil {
			isValid = false
			hint := "Correct the option, or remove it."
			if known := logging.OptionNames(l.Driver); len(known) > 0 && !slices.Contains(known, option.key.text) {
				hint = suggest.WayOut(option.key.text, known, "")
			}
			r.rep.fail(option.key.at, hint, "%v", err)
		}
		return option.key.text + "=" + option.value.text
	})
	if _, err := logging.Parse(l); isValid && err != nil {
		r.rep.fail(c.has("log_options").nameAt, "Set both options, or neither.", "%v", err)
	}
	return l
}
