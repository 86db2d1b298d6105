package suggest

// InLanguage returns the form of a piece of advice that fits the user's files: a Compose file, or an HCL model.
func InLanguage(isCompose bool, compose, hcl string) string {
	if isCompose {
		return compose
	}
	return hcl
}
