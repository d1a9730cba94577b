// These tests check that mistakes in the manual fail the build, and that the site agrees with GitHub.

import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { after, test } from 'node:test'

import { createMarkdownRenderer } from 'vitepress'

import { readSidebar } from './manual.js'
import { markdownOptions } from './markdown.js'

const temporary = fs.mkdtempSync(path.join(os.tmpdir(), 'site-'))
after(() => fs.rmSync(temporary, { recursive: true }))

/**
 * Writes the files into a new directory, and returns it.
 *
 * @param {Record<string, string>} files the contents by path
 */
function writeFiles(files) {
  const directory = fs.mkdtempSync(path.join(temporary, 'files-'))
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(directory, name)), { recursive: true })
    fs.writeFileSync(path.join(directory, name), text)
  }

  return directory
}

const checkout = writeFiles({
  'ARCHITECTURE.md': '## Layers',
  'docs/README.md': '## Start',
  'docs/retries.md': '## Backoff',
  'docs/alerts.yml': '',
})
const repository = { directory: checkout, url: 'https://github.com/owner/name' }
const renderer = await createMarkdownRenderer(path.join(checkout, 'docs'), markdownOptions(repository))

/** @param {string} text the Markdown of a page in docs */
function render(text) {
  return renderer.render(text, { path: path.join(checkout, 'docs/page.md') })
}

test('the sidebar follows the index', () => {
  const docs = writeFiles({
    'README.md': '# Manual\n## Learn\n- [Retries](behavior/retries.md): when\n- [Examples](../examples)\n## Notes\nText',
    'behavior/retries.md': '# Retries',
  })

  assert.deepEqual(readSidebar(docs), [
    { text: 'Learn', items: [{ text: 'Retries', link: '/behavior/retries.md' }], collapsed: false },
  ])
})

test('a page that the sidebar lacks is rejected', () => {
  const docs = writeFiles({ 'README.md': '## Learn\nSee [retries](retries.md).', 'retries.md': '# Retries' })

  assert.throws(() => readSidebar(docs), /does not list retries\.md/)
})

test('links lead to the site or to the repository', () => {
  const addresses = {
    'retries.md#backoff': './retries.html#backoff',
    'README.md#start': '/#start',
    'alerts.yml': 'https://github.com/owner/name/blob/main/docs/alerts.yml',
    '../ARCHITECTURE.md#layers': 'https://github.com/owner/name/blob/main/ARCHITECTURE.md#layers',
    '../docs': 'https://github.com/owner/name/tree/main/docs',
  }

  for (const [link, address] of Object.entries(addresses)) {
    assert.equal(render(`[text](${link})`).match(/href="([^"]*)"/)?.[1], address)
  }
})

test('broken links are rejected', () => {
  assert.throws(() => render('[text](absent.md)'), /missing file/)
  assert.throws(() => render('[text](../absent.go)'), /missing file/)
  assert.throws(() => render('[text](retries.md#absent)'), /missing heading/)
  assert.throws(() => render('[text](../ARCHITECTURE.md#absent)'), /missing heading/)
})

test('an image on another host is rejected', () => {
  assert.throws(() => render('![text](https://example.com/badge.svg)'), /another host/)
})

test('headings have the anchors of GitHub', () => {
  const html = render('## 429 and `Retry.Max`\n## dead_hook\n## A / B\n## dead_hook')

  const anchors = [...html.matchAll(/<h2 id="([^"]*)"/g)].map(([, anchor]) => anchor)
  assert.deepEqual(anchors, ['429-and-retrymax', 'dead_hook', 'a--b', 'dead_hook-1'])
})

test('a Go template is text', () => {
  assert.doesNotMatch(render('{{.Path}} and `{{.Path}}`'), /{{/)
})
