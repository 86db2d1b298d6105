package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/scaffold"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

type initResult struct {
	scaffold.Guess
	Written []string `json:"written"`
	Next    []string `json:"next"` // the commands that the user should run next
}

type initFlags struct {
	scaffold.Options
	database  string
	noCompose bool
}

func (f *initFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Host, "host", "", "publish the service over HTTPS under this `HOST` name")
	flags.StringVar(&f.database, "database", "", "add a database of this `KIND`, and run the project's migrations; only postgresql is supported")
	flags.IntVar(&f.Replicas, "replicas", 1, "`NUMBER` of database replicas, each on a different node")
	flags.StringVar(&f.Health, "health", "", "HTTP `PATH` for the health check (default: a route found in the source code)")
	flags.BoolVar(&f.Dockerfile, "dockerfile", false, "build and run the Dockerfile, even if the project could be run another way")
	flags.BoolVar(&f.noCompose, "no-compose", false, "write an HCL model even if the project has a Compose file; the model is then deployed instead")
	_ = cmd.RegisterFlagCompletionFunc("database", cobra.FixedCompletions([]string{"postgresql"}, cobra.ShellCompDirectiveNoFileComp))
	for _, name := range []string{"host", "replicas", "health"} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.NoFileCompletions)
	}
}

func (f *initFlags) validate(cmd *cobra.Command) error {
	switch f.Database = f.database != ""; {
	case f.Database && f.database != "postgresql" && f.database != "postgres":
		return usagef("use postgresql; docs/models/DATABASES.md shows how to add other databases to the model", "--database %q is not known", f.database)
	case !f.Database && cmd.Flags().Changed("replicas"):
		return usagef("add --database postgresql; to run more instances of the program, set instances in the model", "--replicas sets the number of replicas of a database, so it needs --database")
	case !f.Database:
		f.Replicas = 0
	}
	return nil
}

func newInitCommand(c *console) *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init [DIR]",
		Short: "Generate an HCL model for a project without a Compose file",
		Long: "Generate services.hcl for the source code in DIR (default: the current directory). That file is an HCL model, Isonomia's own\n" +
			"format for describing services. A project that has a Compose file needs no model, so the command writes nothing for it.\n\n" +
			"The command recognises Go, Rust, Python, Node.js, a Procfile, a Dockerfile, a static site and a single executable. For\n" +
			"anything else, it writes a working example.\n\n" +
			"The command also writes .isonomiaignore, which prevents .git, .env and keys from being uploaded. It changes no existing\n" +
			"file, and needs no cluster.",
		Example:           "  isonomia init\n  isonomia init hello && isonomia dev hello\n  isonomia init --host shop.example.org --database postgresql",
		Args:              between(0, 1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.validate(cmd); err != nil {
				return err
			}
			dir := "."
			if len(args) > 0 {
				dir = filepath.Clean(args[0])
			}
			r, err := c.initProject(dir, f)
			if err != nil {
				return err
			}
			if c.json {
				return c.printJSON(r)
			}
			_, err = fmt.Fprint(c.out, cleanText(r.summaryText()))
			return err
		},
	}
	f.register(cmd)
	return cmd
}

func (c *console) initProject(dir string, f initFlags) (r initResult, err error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return r, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return r, usagef("give the directory of your project", "%v", err)
	}
	if err := source.CheckNoModel(dir); err != nil {
		return r, err
	}
	if file := compose.FileIn(dir); file != "" && !f.noCompose {
		return c.initCompose(dir, file, f.Options)
	}
	r.Guess = scaffold.Detect(os.DirFS(dir), filepath.Base(abs), f.Options)
	if err := r.Check(); err != nil {
		return r, usagef("run the command in the project's directory, or correct the flags: see isonomia init --help", "nothing was written: %v", err)
	}
	if assumed := r.Listening(); assumed != "" {
		r.Notes = append([]string{assumed}, r.Notes...)
	}
	if len(r.Packages) > 0 {
		r.Notes = append(r.Notes, "If the nodes lack the programs that the project needs: "+c.prepare(ospackage.Command(r.Packages, "NODE...")))
	}
	r.Next = c.stepsAfterInit(dir)
	if pkg := r.PackageDir(); pkg != "" { // write the ignore file first, so that a failure cannot leave a model that would upload keys
		if err := r.ensureIgnoreFile(filepath.Join(dir, pkg)); err != nil {
			return r, err
		}
	}
	settings := filepath.Join(dir, scaffold.SettingsFile)
	if _, err := os.Lstat(settings); errors.Is(err, fs.ErrNotExist) && r.Settings() != nil {
		if err := r.writeFile(settings, r.Settings()); err != nil {
			return r, err
		}
	}
	err = r.writeFile(filepath.Join(dir, scaffold.ModelFile), r.Model())
	return r, err
}

// initCompose handles a project that has a Compose file. It writes no model, because deploy would then use that instead of the Compose file.
func (c *console) initCompose(dir, file string, asked scaffold.Options) (initResult, error) {
	const instead = "If the Compose file is only for development, add --no-compose."
	if asked != (scaffold.Options{}) {
		return initResult{}, usagef("Put the setting into the Compose file, for example x-isonomia: {ingress: HOST} on a service: see docs/reference/COMPOSE.md. "+instead,
			"%s describes this project, so no model is written, and these flags cannot be applied", file)
	}
	g := scaffold.Guess{Kind: scaffold.Compose, Found: "a Compose file (" + filepath.Base(file) + ")", Packages: []string{ospackage.Runtime}}
	g.Notes = []string{instead, "If the nodes lack a container runtime: " + c.prepare(ospackage.Command(g.Packages, "NODE..."))}
	return initResult{Guess: g, Written: []string{}, Next: c.stepsAfterInit(dir)}, nil
}

// ensureIgnoreFile writes an ignore file for the package in dir, or checks that the existing one excludes private files.
func (r *initResult) ensureIgnoreFile(dir string) error {
	file, private := filepath.Join(dir, ignore.File), scaffold.Private(os.DirFS(dir))
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return r.writeFile(file, r.Ignore(private))
	}
	rules, err := ignore.Load(dir)
	if err != nil {
		return err
	}
	sent, err := rules.Overlooked(os.DirFS(dir), private)
	if len(sent) > 0 {
		return &api.Error{Code: api.CodeConflict, Message: file + " would allow private files to be uploaded in the package, so nothing was written",
			Hint: "Add these lines to that file, and put ! before the files that the service needs:\n" + strings.Join(sent, "\n")}
	}
	return err
}

func (r *initResult) writeFile(file string, text []byte) error {
	r.Written = append(r.Written, file)
	return durable.WriteFile(file, text, 0o644)
}

func (c *console) stepsAfterInit(dir string) []string {
	if strings.HasPrefix(dir, "-") {
		dir = "./" + dir
	}
	word := shellword.Quote(filepath.ToSlash(dir))
	return []string{c.prepare("isonomia dev ") + word + "     # try it on this machine, if it runs Linux",
		c.prepare("isonomia deploy ") + word + "  # or run it in your cluster"}
}

func (r *initResult) summaryText() string {
	text := fmt.Sprintf("Found %s.\nWrote %s. The service is called %s.\n", r.Found, strings.Join(r.Written, ", "), r.Service)
	next := "Review the model, and then"
	if r.Kind == scaffold.Compose {
		text, next = fmt.Sprintf("Found %s. Isonomia deploys a Compose file directly, so nothing was written.\n", r.Found), "Next"
	}
	if len(r.Notes) > 0 {
		text += "\n- " + strings.Join(r.Notes, "\n- ") + "\n"
	}
	return text + "\n" + next + ":\n  " + strings.Join(r.Next, "\n  ") + "\n"
}
