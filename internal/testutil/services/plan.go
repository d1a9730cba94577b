package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// plan lists the servers of one Start. A server with neither an external URL nor a binary directory is unresolved: it
// runs in a container or has to be installed.
type plan []kind

// newPlan applies the environment and the options to the chosen servers.
func newPlan(chosen []kind, options Options) (plan, error) {
	p := plan(slices.Clone(chosen))
	for i := range p {
		k := &p[i]

		// The directory is validated even for an external server, because private servers will use it.
		var err error
		if k.bin, err = k.binaries.selected(); err != nil {
			return nil, err
		}

		if !options.Private || k.name == options.Shared {
			k.external = os.Getenv(k.variable)
		}
		if k.name == moto.name && !k.resolved() {
			return nil, fmt.Errorf("services: moto is not installed automatically: set %s to the directory of moto_server, or run make test-matrix ONLY=brokers", k.binaries.variable)
		}
	}

	return p, nil
}

func (k kind) resolved() bool { return k.external != "" || k.bin != "" }

func (p plan) unresolved() []kind { return slices.DeleteFunc(slices.Clone(p), kind.resolved) }

// resolve decides between containers and local binaries, and announces the result.
func (p plan) resolve(ctx context.Context, options Options) error {
	if len(p.unresolved()) > 0 {
		if reason := composeAnswers(ctx); reason != nil {
			return p.useLocal(ctx, reason, options)
		}
	}
	p.announce(options.Log, "a container", "")
	return nil
}

// useLocal finds binaries for every unresolved server, and installs the missing ones if that is allowed.
func (p plan) useLocal(ctx context.Context, noContainers error, options Options) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	if err := p.download(ctx, options.Log); err != nil {
		return err
	}

	missing := p.findInstalled()
	if len(missing) > 0 && (!options.Install || canInstall() != nil) {
		return missingError(missing)
	}

	p.announce(options.Log, "its Debian package", fmt.Sprintf(" (no containers: %v)", noContainers))
	if len(missing) == 0 {
		return nil
	}

	if err := Install(ctx, options.Log, packagesOf(missing)...); err != nil {
		return errors.Join(err, missingError(missing))
	}

	missing = p.findInstalled()
	if len(missing) > 0 {
		return fmt.Errorf("after apt-get succeeded: %w", missingError(missing))
	}

	return nil
}

// download resolves the servers that have no Debian package.
func (p plan) download(ctx context.Context, log io.Writer) (err error) {
	for i, k := range p {
		if !k.resolved() && k.download != nil {
			if p[i].bin, err = k.download(ctx, log); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p plan) findInstalled() (missing []kind) {
	for i, k := range p {
		if !k.resolved() {
			p[i].bin = k.binaries.installed()
		}
	}
	return p.unresolved()
}

// announce prints the source of each server. It omits external URLs, which may contain passwords.
func (p plan) announce(log io.Writer, unresolved, note string) {
	var sources []string
	for _, k := range p {
		source := "start " + k.name + " from " + cmp.Or(k.bin, unresolved)
		if k.external != "" {
			source = "use " + k.name + " from " + k.variable
		}
		sources = append(sources, source)
	}

	if len(p.unresolved()) == 0 {
		note += "; nothing to install"
	}

	_, _ = fmt.Fprintf(log, "services: will %s%s\n", strings.Join(sources, ", "), note)
}
