package main

import (
	"bytes"
	"errors"
	"fmt"
	"image/color"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

var (
	inkSnapshot = color.Gray{Y: 0xe8}
	sideGlyphs  = []draw.GlyphStyle{
		{Color: inkOurs, Radius: 2.5, Shape: draw.CircleGlyph{}},
		{Color: color.RGBA{R: 0xe6, G: 0x9f, A: 0xff}, Radius: 2.5, Shape: draw.BoxGlyph{}},
		{Color: color.RGBA{G: 0x9e, B: 0x73, A: 0xff}, Radius: 3, Shape: draw.PyramidGlyph{}},
		{Color: color.Gray{Y: 0x50}, Radius: 3, Shape: draw.CrossGlyph{}},
		{Color: color.RGBA{R: 0xcc, G: 0x79, B: 0xa7, A: 0xff}, Radius: 3, Shape: draw.RingGlyph{}},
	}
)

// drawSustained draws four panels over time, with a line for each side.
func drawSustained(path string, results []sustainedResult) error {
	if len(results) == 0 {
		return errors.New("-chart: no side has finished")
	}

	for _, r := range results {
		if r.Duration != results[0].Duration {
			return fmt.Errorf("-chart: %s ran for %s and %s for %s; use runs of the same duration", results[0].Side, results[0].Duration, r.Side, r.Duration)
		}
	}

	const width, height, legendRow = 10 * vg.Inch, 6 * vg.Inch, 0.24 * vg.Inch
	legendHeight := legendRow*vg.Length(len(results)/2+1) + 8

	canvas, err := draw.NewFormattedCanvas(width, height+legendHeight, strings.TrimPrefix(filepath.Ext(path), "."))
	if err != nil {
		return fmt.Errorf("-chart: %w", err)
	}

	whole := draw.New(canvas)
	whole.SetColor(color.White)
	whole.Fill(whole.Path())

	panels := [][]*plot.Plot{
		{timePanel("Latency, p99 (ms)", p99Figure, true, results), timePanel("Backlog (messages)", backlogFigure, false, results)},
		{timePanel("Database CPU per message (µs)", cpuFigure, false, results), timePanel("Tables and indexes (MB)", sizeFigure, false, results)},
	}

	tiles := draw.Tiles{Rows: 2, Cols: 2, PadX: 24, PadY: 12, PadTop: 8, PadBottom: 10, PadLeft: 8, PadRight: 12}
	for row, areas := range plot.Align(panels, tiles, draw.Crop(whole, 0, 0, legendHeight, 0)) {
		for column, area := range areas {
			panels[row][column].Draw(area)
		}
	}

	legends := []plot.Legend{plot.NewLegend(), plot.NewLegend()}
	for i, r := range results {
		stroke, dots := sideSeries(i, nil)
		legends[i%2].Add(fmt.Sprintf("%s (%d msg/s)", r.Title, r.Rate), stroke, dots)
	}

	legends[len(results)%2].Add("A snapshot is open, as during a backup", snapshotBand{})

	for i, legend := range legends {
		legend.Top = true
		legend.Left = true
		legend.Padding = 4
		legend.Draw(draw.Crop(whole, 40+vg.Length(i)*width/2, 0, 0, -height))
	}

	var image bytes.Buffer
	if _, err := canvas.WriteTo(&image); err != nil {
		return err
	}

	return os.WriteFile(path, image.Bytes(), 0o644)
}

func timePanel(title string, f periodFigure, logarithmic bool, results []sustainedResult) *plot.Plot {
	p, s, grid := plot.New(), results[0].schedule, plotter.NewGrid()
	p.Title.Text = title
	p.Title.Padding = 4
	p.X.Label.Text = "minutes"
	grid.Vertical.Color = nil
	grid.Horizontal.Color = color.Gray{Y: 0xc8}
	p.Add(snapshotBand{s}, grid)

	for i, r := range results {
		var points plotter.XYs
		for _, interval := range r.Intervals {
			if y := f.of(interval); y > 0 {
				points = append(points, plotter.XY{X: (interval.End - s.interval()/2).Minutes(), Y: y})
			}
		}

		if len(points) > 0 {
			p.Add(sideSeries(i, points))
		}
	}

	var minutes, decades plot.ConstantTicks
	for i := range 9 {
		at := s.eighths(i).Minutes()
		minutes = append(minutes, plot.Tick{Value: at, Label: fmt.Sprintf("%.3g", at)})
	}

	p.X.Min = 0
	p.X.Max = s.Duration.Minutes()
	p.X.Tick.Marker = minutes

	if !logarithmic || p.Y.Max <= 0 {
		p.Y.Min = 0
		p.Y.Max = max(1, p.Y.Max*1.1)
		p.Y.Tick.Marker = wholeTicks(p.Y.Max)
		return p
	}

	low := int(math.Floor(math.Log10(p.Y.Min)))
	high := int(math.Floor(math.Log10(p.Y.Max))) + 1
	for e := low; e <= high; e++ {
		decades = append(decades, plot.Tick{Value: math.Pow10(e), Label: strconv.FormatFloat(math.Pow10(e), 'f', -1, 64)})
	}

	p.Y.Min = math.Pow10(low)
	p.Y.Max = math.Pow10(high)
	p.Y.Scale = plot.LogScale{}
	p.Y.Tick.Marker = decades
	return p
}

// wholeTicks labels round numbers from 0 to top. The default ticks can have only two labels.
func wholeTicks(top float64) (ticks plot.ConstantTicks) {
	step := math.Pow10(int(math.Log10(top)))
	if top < 3*step && step > 1 {
		step /= 2
	}
	for at := 0.0; at <= top; at += step {
		ticks = append(ticks, plot.Tick{Value: at, Label: strconv.Itoa(int(at))})
	}
	return ticks
}

func sideSeries(i int, points plotter.XYs) (*plotter.Line, *plotter.Scatter) {
	glyph := sideGlyphs[i%len(sideGlyphs)]
	return &plotter.Line{XYs: points, Color: glyph.Color, Width: 1.5}, &plotter.Scatter{XYs: points, GlyphStyle: glyph}
}

// snapshotBand shades the time during which the snapshot is open.
type snapshotBand struct{ schedule }

func (b snapshotBand) Plot(c draw.Canvas, p *plot.Plot) {
	// x reads the bounds of c, so both edges are computed before c is narrowed.
	x, _ := p.Transforms(&c)
	left := x(b.eighths(snapshotFrom).Minutes())
	right := x(b.eighths(snapshotTo).Minutes())

	c.Min.X = left
	c.Max.X = right
	b.Thumbnail(&c)
}

func (snapshotBand) Thumbnail(c *draw.Canvas) {
	c.SetColor(inkSnapshot)
	c.Fill(c.Path())
}
