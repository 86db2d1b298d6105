package types

import "regexp"

var (
	languageTag = regexp.MustCompile(`^[a-z]{2,3}(-[A-Za-z0-9]+)*$`)
	libcLocale  = regexp.MustCompile(`^(C|POSIX|[a-z]{2,3}_[A-Z]{2})(\.[\w-]+)?(@\w+)?$`)
)

// IsLanguageTag reports whether a value of Locale names one of ICU, as "de-DE" does.
func IsLanguageTag(locale string) bool { return languageTag.MatchString(locale) }

// IsLocale reports whether a value of Locale is that, or names a locale of the C library, as "de_DE.UTF-8" does.
func IsLocale(locale string) bool { return IsLanguageTag(locale) || libcLocale.MatchString(locale) }
