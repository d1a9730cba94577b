package main

import (
	"errors"
	"fmt"
	"image/color"
	"math"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

var (
	inkOurs = color.RGBA{R: 0x1f, G: 0x77, B: 0xb4, A: 0xff}
	inkEven = color.Gray{Y: 0x90}
)

// drawChart draws the ratios of throughputs on a logarithmic axis: a dot for the median, a bar for the quartiles. The line at 1
// is the baseline.
func drawChart(path string, results []result) error {
	lines := charted(results)
	if len(lines) == 0 {
		return errors.New("-chart: no case that was measured is in the chart; it shows ratios of messages a second")
	}

	p := plot.New()
	p.Title.Text = "Throughput over the baseline (median, quartiles)"
	p.X.Scale = plot.LogScale{}
	p.X.Tick.Marker = ratioTicks{}
	p.Add(plotter.NewGrid())

	medians := make(plotter.XYs, len(lines))
	bounds := quartileBars{XYs: medians, XErrors: make(plotter.XErrors, len(lines))}

	labels := make([]string, len(lines))
	least := 1.0
	most := 1.0
	for i, l := range lines {
		y := float64(len(lines) - 1 - i) // draw the first row at the top
		medians[i] = plotter.XY{X: l.Value.Median, Y: y}
		bounds.XErrors[i].Low = l.Value.Median - l.Value.Low
		bounds.XErrors[i].High = l.Value.High - l.Value.Median
		labels[len(lines)-1-i] = fmt.Sprintf("%s  %s", l.ID, l.What)
		least = min(least, l.Value.Low)
		most = max(most, l.Value.High)
	}

	p.X.Min = least * 0.9
	p.X.Max = most * 1.15
	p.Y.Min = -0.7
	p.Y.Max = float64(len(lines)) - 0.3
	p.NominalY(labels...)

	even, err := plotter.NewLine(plotter.XYs{{X: 1, Y: p.Y.Min}, {X: 1, Y: p.Y.Max}})
	if err != nil {
		return err
	}

	even.Color = inkEven
	even.Width = vg.Points(1.5)
	bars, err := plotter.NewXErrorBars(bounds)
	if err != nil {
		return err
	}

	bars.Color = inkOurs
	bars.Width = vg.Points(2)
	bars.CapWidth = vg.Points(6)
	dots, err := plotter.NewScatter(medians)
	if err != nil {
		return err
	}

	dots.GlyphStyle = draw.GlyphStyle{Color: inkOurs, Radius: vg.Points(4), Shape: draw.CircleGlyph{}}
	p.Add(even, bars, dots)
	return p.Save(12*vg.Inch, vg.Length(len(lines))*0.32*vg.Inch+1.2*vg.Inch, path)
}

// charted returns the rows that compare throughputs.
func charted(results []result) []lineResult {
	var lines []lineResult
	for _, r := range results {
		for _, l := range r.Lines {
			if l.Unit == "msg/s" && l.Baseline > 0 && l.Value.Low > 0 {
				lines = append(lines, l)
			}
		}
	}

	return lines
}

type quartileBars struct {
	plotter.XYs
	plotter.XErrors
}

// ratioTicks are round numbers on a logarithmic axis.
type ratioTicks struct{}

func (ratioTicks) Ticks(low, high float64) []plot.Tick {
	var ticks []plot.Tick
	for decade := math.Pow(10, math.Floor(math.Log10(low))); decade <= high; decade *= 10 {
		for _, step := range []float64{1, 2, 3, 5, 7} {
			if at := step * decade; at >= low && at <= high {
				ticks = append(ticks, plot.Tick{Value: at, Label: fmt.Sprintf("%.3g", at)})
			}
		}
	}

	slices.SortFunc(ticks, func(a, b plot.Tick) int { return int(math.Copysign(1, a.Value-b.Value)) })
	return ticks
}
