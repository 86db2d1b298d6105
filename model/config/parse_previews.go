package config

import "strings"

// InPreviews says what the copies of a system get of a service's data. The zero value leaves that to the rules of package previews.
type InPreviews string

// The values of the attribute in_previews.
const (
	LeftEmpty       InPreviews = "empty"
	CopiedUnchanged InPreviews = "unchanged"
	// CopiedAnonymised is the user's word that the anonymiser leaves nothing raw in the data.
	CopiedAnonymised InPreviews = "anonymised"
)

// Previews is what a system allows its copies. Only the deployed model of the source counts.
type Previews struct {
	// Domain replaces the domains of the copies' host names.
	Domain string
	// Generate names the variables that get random values.
	Generate []string
	// Outgoing lets the copies connect to the internet.
	Outgoing bool
}

func (p *parser) readPreviewSettings(d *serviceDecl, c content) {
	if a := c.has("anonymise"); a != nil {
		d.Anonymise = p.readCommand(a, `["bin/anonymise"]`)
	}
	known := []string{string(LeftEmpty), string(CopiedUnchanged), string(CopiedAnonymised)}
	d.InPreviews = InPreviews(p.read.oneOf(c.has("in_previews"), known, "", "in_previews cannot be %q"))
}

func (p *parser) readPreviewsBlock(b block) {
	c := p.read.content(b.body, shape("previews", "previews"))
	settings := Previews{Outgoing: p.read.boolOf(c.has("outgoing"), false)}
	for _, name := range p.read.stringsOf(c.has("generate"), nil) {
		if name.text == "" || strings.ContainsAny(name.text, "=$ \x00") {
			p.rep.fail(name.at, "Write only the name, such as SECRET_KEY.", "%.80q cannot be the name of a variable", name.text)
		}
		settings.Generate = append(settings.Generate, name.text)
	}
	if written, ok := p.read.stringOf(c.has("domain"), "previews.example.org"); ok {
		var err error
		if settings.Domain, err = CanonicalHost(written); err != nil || strings.HasPrefix(written, "*") || isIPAddress(settings.Domain) {
			p.rep.fail(c.has("domain").expr.Range(), `Write only the domain, such as "previews.example.org".`, "%.100q cannot be the domain of the copies", written)
		}
	}
	if p.first(b, "previews") {
		p.model.Previews = settings
	}
}
