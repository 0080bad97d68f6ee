"""Draws the headline rows of the benchmark page as SVG, from the page's own tables."""

from html import escape

# The row's name in a table, and the title of its panel.
PANELS = {
    "image pulls per second": "Three nodes on MinIO: image pulls per second",
    "manifest GET by tag, requests per second": "One node: manifest GETs per second",
    "blob GET, CPU seconds per GiB": "Blob GET: CPU seconds per GiB (lower is better)",
    "blob push of 64 MiB, seconds": "Push of 64 MiB: seconds (lower is better)",
    "small image pushes per second": "Small image pushes per second",
    "puts through all three nodes, per second": "Three nodes: replicated writes per second",
}
# Each server's column heading, in column order.
NAMES = {
    "roadstead": "Roadstead",
    "distribution3": "Distribution 3",
    "zot": "zot",
    "olareg": "olareg",
    "nginx": "nginx",
    "etcd": "etcd",
}
COLUMNS, PANEL_WIDTH, PANEL_HEIGHT = 2, 420, 172
LABEL_WIDTH, BAR_WIDTH, ROW_HEIGHT, MARGIN = 110, 230, 22, 16


def rows_of(page):
    """Each table row's cells by server, under the row's name."""
    rows, header = {}, []
    for line in page.splitlines():
        name, *cells = (cell.strip() for cell in line.strip("|").split("|"))
        if name == "Measurement":
            header = cells
        elif name in PANELS:
            rows[name] = {server: cell for server, cell in zip(header, cells, strict=False) if server in NAMES.values() and cell}
    return rows


def panel(title, cells):
    values = {server: float(cell.replace(",", "")) for server, cell in cells.items()}
    yield f'<text y="14" font-weight="600">{escape(title)}</text>'
    for row, (server, value) in enumerate(values.items(), 1):
        y, width = row * ROW_HEIGHT + 4, BAR_WIDTH * value / max(values.values())
        color = "#1f6feb" if server == NAMES["roadstead"] else "#afb8c1"
        yield f'<text y="{y + 12}">{server}</text>'
        yield f'<rect x="{LABEL_WIDTH}" y="{y}" width="{width:.1f}" height="16" fill="{color}"/>'
        yield f'<text x="{LABEL_WIDTH + width + 6:.1f}" y="{y + 12}">{cells[server]}</text>'


def chart(page):
    rows = rows_of(page)
    panels = [panel(title, rows[name]) for name, title in PANELS.items() if name in rows]
    width, height = COLUMNS * PANEL_WIDTH + MARGIN, -(-len(panels) // COLUMNS) * PANEL_HEIGHT + MARGIN
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
        ' font-family="sans-serif" font-size="13" fill="#1f2328">',
        '<rect width="100%" height="100%" fill="#fff"/>',
    ]
    for index, elements in enumerate(panels):
        row, column = divmod(index, COLUMNS)
        lines += [f'<g transform="translate({MARGIN + column * PANEL_WIDTH} {MARGIN + row * PANEL_HEIGHT})">', *elements, "</g>"]
    return "\n".join([*lines, "</svg>\n"])
