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
	a := c.has("in_previews")
	text, ok := p.read.stringOf(a, string(LeftEmpty))
	if d.InPreviews = InPreviews(text); ok && d.InPreviews != LeftEmpty && d.InPreviews != CopiedUnchanged {
		p.rep.fail(a.expr.Range(), `Write in_previews = "empty", or in_previews = "unchanged".`, "in_previews cannot be %q", text)
	}
}
