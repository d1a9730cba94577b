package console_test

import (
	"context"
	"crypto/subtle"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"

	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This example mounts the console under /messages/, behind the application's login.
// The on-call engineer may change messages. Other users can only read.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "app.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)")
	if err != nil {
		panic(err)
	}
	defer db.Close()

	if err := migrate.Up(context.Background(), db, dialect.SQLite); err != nil {
		panic(err)
	}

	work := uow.New(uow.SQL(db), dialect.SQLite)

	page, err := console.New(console.Config{
		Inbox:  inboxstore.New(work),
		Outbox: outboxstore.New(work),
		Access: func(r *http.Request) console.Access {
			user, _, _ := r.BasicAuth() // requireLogin has checked the password
			access := console.ReadOnly
			if user == "on-call" {
				access = console.Operator
			}
			access.User = user // logged with each change
			return access
		},
	})
	if err != nil {
		panic(err)
	}

	passwords := map[string]string{"on-call": "secret"}
	mux := http.NewServeMux()
	mux.Handle("/messages/", http.StripPrefix("/messages", requireLogin(passwords, page)))

	for _, password := range []string{"wrong", "secret"} {
		request := httptest.NewRequest(http.MethodGet, "/messages/", nil)
		response := httptest.NewRecorder()
		request.SetBasicAuth("on-call", password)
		mux.ServeHTTP(response, request)
		fmt.Println(response.Code)
	}
	// Output:
	// 401
	// 200
}

// requireLogin stands in for the application's authentication. The console has none.
func requireLogin(passwords map[string]string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		if want, ok := passwords[user]; !ok || subtle.ConstantTimeCompare([]byte(password), []byte(want)) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="messages"`)
			http.Error(w, "login required", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
