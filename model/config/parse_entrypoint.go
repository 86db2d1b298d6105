package config

import (
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// readEntrypoint reads the attribute entrypoint, and returns the command that the instances run. An entry point that is a list becomes the beginning
// of that command. So moving a word between the two lists changes no instance, and matters only to one-off commands.
func (p *parser) readEntrypoint(d *serviceDecl, entrypoint, command *attribute) *attribute {
	if entrypoint == nil {
		return command
	}
	if !d.HasImage() {
		p.rep.fail(entrypoint.nameAt, "Remove entrypoint.", "service %q has no image, so entrypoint does not apply", d.Name)
	}
	own, isList := entrypoint.expr.(*hclsyntax.TupleConsExpr)
	if !isList {
		d.Run.Launch.Bare = !p.read.boolOf(entrypoint, true)
		return command
	}
	d.Run.Launch.Bare = true
	d.Run.EntrypointWords = new(len(own.Exprs))
	if len(own.Exprs) == 0 {
		return command
	}
	if command == nil {
		return entrypoint
	}
	arguments, isList := command.expr.(*hclsyntax.TupleConsExpr)
	if !isList {
		p.rep.fail(command.expr.Range(), `Write the words in brackets, as in command = ["--port", self.port.http].`, "beside a list in entrypoint, command must be written as a list too")
		return command
	}
	whole := *arguments
	whole.Exprs = slices.Concat(own.Exprs, arguments.Exprs)
	return &attribute{name: command.name, nameAt: command.nameAt, expr: &whole}
}
