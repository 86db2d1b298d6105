package image

import "slices"

// HealthCommand returns the command of the image's HEALTHCHECK. It returns nil if there is none, or if Docker would not run it either.
func (c Config) HealthCommand() []string {
	if c.Health == nil || len(c.Health.Test) < 2 {
		return nil
	}
	switch form, args := c.Health.Test[0], c.Health.Test[1:]; {
	case form == "CMD":
		return args
	case form == "CMD-SHELL" && len(c.Shell) > 0:
		return slices.Concat(c.Shell, args)
	case form == "CMD-SHELL":
		return append([]string{"/bin/sh", "-c"}, args...)
	}
	return nil
}
