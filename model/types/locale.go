package types

import "regexp"

var (
	languageTagPattern = regexp.MustCompile(`^[a-z]{2,3}(-[A-Za-z0-9]+)*$`)
	libcLocalePattern  = regexp.MustCompile(`^(C|POSIX|[a-z]{2,3}_[A-Z]{2})(\.[\w-]+)?(@\w+)?$`)
)

// IsLanguageTag reports whether locale is an ICU language tag, such as "de-DE".
func IsLanguageTag(locale string) bool { return languageTagPattern.MatchString(locale) }

// IsLocale reports whether locale is an ICU language tag, or a C library locale such as "de_DE.UTF-8".
func IsLocale(locale string) bool {
	return IsLanguageTag(locale) || libcLocalePattern.MatchString(locale)
}
