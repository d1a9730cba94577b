// The probe runs the commands of package upgrade with one release. The tests build it in the place of the main.go of
// cmd/watermill-inbox, so that it can run the CLI without starting a process each time. It must compile with both releases.
//
// Its arguments are a dialect's name and a connection string. It reads one command from each line of its input, as
// a JSON array of strings, and prints one reply for each.
package main

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	_ "github.com/lib/pq"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

type probeReply struct {
	Result any
	Error  string
}

type probe struct {
	dsn  string
	db   *sql.DB
	work *uow.UnitOfWork
	in   *inboxstore.Store
	out  *outboxstore.Store

	service
}

func main() {
	p, err := openProbe(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}

	commands := json.NewDecoder(os.Stdin)
	replies := json.NewEncoder(os.Stdout)
	for {
		var command []string
		err := commands.Decode(&command)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			log.Fatal(err)
		}

		result, err := p.do(context.Background(), command[0], command[1:])
		reply := probeReply{Result: result}
		if err != nil {
			reply.Error = err.Error()
		}
		if err := replies.Encode(reply); err != nil {
			log.Fatal(err)
		}
	}
}

func openProbe(name, dsn string) (*probe, error) {
	var (
		db  *sql.DB
		d   dialect.Dialect
		err error
	)
	switch name {
	case dialect.MySQL.Name:
		d = dialect.MySQL
		db, err = mysqluow.Open(dsn)
	case dialect.Postgres.Name:
		d = dialect.Postgres
		db, err = sql.Open("postgres", dsn)
	default:
		d = dialect.SQLite
		db, err = sql.Open("sqlite", dsn)
	}
	if err != nil {
		return nil, err
	}

	// The connections must outlive a migration, as those of a service do.
	db.SetMaxIdleConns(16)

	work := uow.New(uow.SQL(db), d)
	return &probe{dsn: dsn, db: db, work: work, in: inboxstore.New(work), out: outboxstore.New(work)}, nil
}

func (p *probe) do(ctx context.Context, name string, args []string) (any, error) {
	switch name {
	case "cli":
		return p.runCLI(ctx, args)
	case "facts":
		return p.readFacts(ctx)
	case "start":
		return nil, p.start(ctx, args[0])
	case "stop":
		return nil, p.stop()
	case "break":
		p.broken.Store(true)
		return nil, nil
	default:
		return p.call(ctx, name, args[0], args[1])
	}
}

// runCLI returns what the command prints.
func (p *probe) runCLI(ctx context.Context, args []string) (string, error) {
	var stdout, stderr bytes.Buffer
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }}

	if code := run(ctx, app, append(args, "--dsn", p.dsn)); code != 0 {
		return "", fmt.Errorf("exit code %d: %s%s", code, &stdout, &stderr)
	}
	return stdout.String(), nil
}
