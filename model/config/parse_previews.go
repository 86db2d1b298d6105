package config

// InPreviews says what the copies of a system get of a service's data. The zero value leaves that to the rules of package previews.
type InPreviews string

// The values of the attribute in_previews.
const (
	LeftEmpty       InPreviews = "empty"
	CopiedUnchanged InPreviews = "unchanged"
)

func (p *parser) readPreviewSettings(d *serviceDecl, c content) {
	if a := c.has("anonymise"); a != nil {
		d.Anonymise = p.readCommand(a, `["bin/anonymise"]`)
	}
	known := []string{string(LeftEmpty), string(CopiedUnchanged)}
	d.InPreviews = InPreviews(p.read.oneOf(c.has("in_previews"), known, "", "in_previews cannot be %q"))
}
