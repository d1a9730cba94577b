package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

func TestServerLimitsRequests(t *testing.T) {
	s, err := listen(&cli.App{}, "127.0.0.1:0", http.NewServeMux())
	require.NoError(t, err)
	defer s.listener.Close()
	require.Positive(t, s.ReadTimeout)
	response := httptest.NewRecorder()
	s.Handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, strings.Repeat("/a/", 1000), nil))
	require.Equal(t, http.StatusRequestURITooLong, response.Code)
}
