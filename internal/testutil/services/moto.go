package services

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// MotoVariable holds the URL of moto, a fake of AWS, in the form http://127.0.0.1:port.
const MotoVariable = "WATERMILL_INBOX_MOTO_URL"

// moto starts only if Options.Only names it. It runs only from selected binaries.
var moto = kind{
	name:     "moto",
	variable: MotoVariable,
	binaries: binaries{variable: "WATERMILL_INBOX_MOTO_BIN", check: hasPrograms("moto_server", "python3")},
	url:      motoURL,
	ping:     pingMoto,
	local:    localMoto,
}

func motoURL(port int) string { return fmt.Sprintf("http://127.0.0.1:%d", port) }

func pingMoto(ctx context.Context, address string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"/moto-api/", nil)
	if err != nil {
		return err
	}

	request.Close = true
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("moto responded with %s", response.Status)
	}

	return errors.Join(err, response.Body.Close())
}

// motoVersion asks the installation, because the server does not report its version.
func motoVersion(ctx context.Context, bin string) (string, error) {
	out, err := exec.CommandContext(ctx, filepath.Join(bin, "python3"), "-c", "import importlib.metadata as m; print(m.version('moto'))").Output()
	return string(out), err
}

func localMoto(dir, bin, _ string) (*node, error) {
	user, err := serverAccount("nobody")
	if err != nil {
		return nil, err
	}

	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	server := command{
		path: filepath.Join(bin, "moto_server"), directory: dir, account: user,
		arguments:  []string{"--host", "127.0.0.1", "--port", fmt.Sprint(ports[0])},
		variables:  []string{"PATH=" + systemPath, "HOME=" + dir, "LC_ALL=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true"},
		stopSignal: syscall.SIGTERM, crashSignal: syscall.SIGKILL, deathSignal: syscall.SIGTERM,
	}

	return &node{url: motoURL(ports[0]), log: filepath.Join(dir, "server.log"), run: []command{server}}, nil
}
