package servicetest

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// Template is a Postgres database that is prepared once, and copied for each test.
// A package that uses it must call [VerifyTestMain], which drops it.
type Template struct {
	Prepare func(*sql.DB) error
}

// Copy is like [PostgresDSN], but the database is a copy of the template.
func (tmpl *Template) Copy(t testing.TB) string {
	t.Helper()
	return tmpl.copyOn(t, address(t, services.PostgresVariable))
}

// IsolatedCopy is like [Template.Copy], but uses a server that only this package's tests share.
// If the run uses an external server, so does IsolatedCopy.
func (tmpl *Template) IsolatedCopy(t testing.TB) string {
	t.Helper()

	superuser := address(t, services.PostgresVariable)

	if !isPostgresExternal() {
		requireCleanup(t)
		templates.start.Do(func() {
			templates.isolated, templates.startErr = services.Start(context.Background(), services.Options{Only: []string{"postgres"}, Private: true})
		})
		require.NoError(t, templates.startErr)
		superuser = templates.isolated.Server("postgres").URL
	}

	return tmpl.copyOn(t, superuser)
}

func (tmpl *Template) copyOn(t testing.TB, superuser string) string {
	t.Helper()
	requireCleanup(t)
	name, err := templates.prepare(templateKey{tmpl, superuser})
	require.NoError(t, err)
	return withDatabase(superuser, newDatabase(t, superuser, name))
}

func requireCleanup(t testing.TB) {
	t.Helper()
	require.True(t, verifying, "a package that copies a template needs a TestMain that calls servicetest.VerifyTestMain")
}

var templates = templateSet{names: map[templateKey]string{}}

// templateSet holds the template databases of this process, and the server of [Template.IsolatedCopy].
type templateSet struct {
	mu    sync.Mutex
	names map[templateKey]string

	start    sync.Once
	isolated *services.Running
	startErr error
}

type templateKey struct {
	template  *Template
	superuser string
}

// prepare returns the name of a template database, which the first call creates.
func (s *templateSet) prepare(key templateKey) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if name, found := s.names[key]; found {
		return name, nil
	}

	name, err := createDatabase(key.superuser, emptyTemplate)
	if err != nil {
		return "", err
	}

	if err := withPool(withDatabase(key.superuser, name), key.template.Prepare); err != nil {
		return "", errors.Join(err, dropDatabase(key.superuser, name))
	}

	s.names[key] = name
	return name, nil
}

// close drops the templates and stops the server. Call it after the tests have ended.
func (s *templateSet) close() (err error) {
	for key, name := range s.names {
		err = errors.Join(err, dropDatabase(key.superuser, name))
	}
	if s.isolated != nil {
		err = errors.Join(err, s.isolated.Stop())
	}
	return err
}
