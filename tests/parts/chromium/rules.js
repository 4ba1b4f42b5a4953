// What keeps a user from reading or using a page: a list of sentences. Contrast is that of WCAG 2.2, level AA.
(() => {
	const wrong = [];
	const describe = (e) => `${e.nodeName.toLowerCase()}${e.id ? '#' + e.id : ''}${e.className && e.className.baseVal === undefined ? '.' + e.className : ''} "${(e.innerText || e.textContent || e.value || '').trim().slice(0, 40)}"`;
	const shown = (e) => { const s = getComputedStyle(e), r = e.getBoundingClientRect(); return s.visibility !== 'hidden' && s.display !== 'none' && r.width > 0 && r.height > 0; };

	// Names.
	const named = (e) => (e.getAttribute('aria-label') || (e.getAttribute('aria-labelledby') || '').split(' ').map((i) => document.getElementById(i)?.textContent || '').join('')
		|| [...(e.labels || [])].map((l) => [...l.childNodes].filter((n) => n !== e).map((n) => n.textContent).join('')).join('') || (/^(input|select|textarea)$/i.test(e.nodeName) ? '' : e.textContent)).trim();
	for (const e of document.querySelectorAll('a[href], button, input:not([type=hidden]), select, textarea, summary, progress, [role=img], section, nav')) {
		if (shown(e) && !named(e)) wrong.push(`${describe(e)} has no name`);
	}
	const ids = [...document.querySelectorAll('[id]')].map((e) => e.id);
	for (const i of new Set(ids.filter((x, n) => ids.indexOf(x) !== n))) wrong.push(`the id ${i} is there twice`);
	for (const e of document.querySelectorAll('[aria-labelledby]')) if (!document.getElementById(e.getAttribute('aria-labelledby'))) wrong.push(`${describe(e)} is named by nothing`);
	if (!document.documentElement.lang) wrong.push('the page has no language');
	if (document.querySelectorAll('h1').length !== 1 || document.querySelectorAll('main').length !== 1) wrong.push('a page has one first line, and one main part');
	for (const t of document.querySelectorAll('table')) if (t.querySelector('th:not([scope])') || !t.querySelector('th')) wrong.push(`${describe(t)} has columns without a head`);

	// Contrast.
	const colour = (text) => { const n = text.match(/[\d.]+/g).map(Number); return {rgb: n.slice(0, 3), a: n.length > 3 ? n[3] : 1}; };
	const over = (top, under) => top.rgb.map((c, i) => c * top.a + under[i] * (1 - top.a));
	const light = (rgb) => { const [r, g, b] = rgb.map((c) => (c /= 255) <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4); return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
	const behind = (e) => {
		const layers = [];
		for (; e; e = e.parentElement) { const c = colour(getComputedStyle(e).backgroundColor); layers.push(c); if (c.a === 1) break; }
		return layers.reverse().reduce((under, c) => over(c, under), [255, 255, 255]);
	};
	const words = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	const reported = new Set();
	while (words.nextNode()) {
		const e = words.currentNode.parentElement;
		if (!words.currentNode.data.trim() || !shown(e) || reported.has(e) || e.closest('option, title, :disabled, .skip')) continue;
		reported.add(e);
		const s = getComputedStyle(e), under = behind(e), own = colour(e.closest('svg') ? s.fill : s.color);
		const [a, b] = [light(over(own, under)), light(under)].sort((x, y) => y - x);
		const size = parseFloat(s.fontSize), large = size >= 24 || size >= 18.66 && s.fontWeight >= 700;
		const ratio = (a + 0.05) / (b + 0.05);
		if (ratio < (large ? 3 : 4.5)) wrong.push(`${describe(e)} has a contrast of ${ratio.toFixed(2)}`);
	}

	// Words. Only what is longer than any word, like a path or a hash, may be broken, and only an ellipsis may hide any of them.
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	const place = document.createRange();
	const lines = () => new Set([...place.getClientRects()].filter((r) => r.width > 0).map((r) => Math.round(r.top))).size;
	const hides = (e) => { for (; e; e = e.parentElement) if (getComputedStyle(e).overflowX !== 'visible') return e; return null; };
	while (texts.nextNode()) {
		const text = texts.currentNode, e = text.parentElement;
		if (!text.data.trim() || !shown(e) || e.closest('pre, svg, select, textarea, [data-screen], .skip')) continue;
		place.selectNodeContents(text);
		const box = hides(e), s = box && getComputedStyle(box);
		if (box && s.overflowX === 'hidden' && s.textOverflow !== 'ellipsis' && place.getBoundingClientRect().right > box.getBoundingClientRect().right + 1) wrong.push(`${describe(e)} is cut off at its right`);
		if (lines() < 2) continue;
		if (e.closest('td > a[href^="/guests/"]:not([href*="?"]), td > a[href^="/hosts/"], td > a[href^="/users/"]')) wrong.push(`the name ${describe(e)} is broken`);
		for (const w of text.data.matchAll(/[^\s\-–—…|?]+/g)) {
			if (w[0].length > 20) continue;
			place.setStart(text, w.index);
			place.setEnd(text, w.index + w[0].length);
			if (lines() > 1) { wrong.push(`the word ${w[0]} is broken in ${describe(e)}`); break; }
		}
	}

	// Layout.
	if (document.documentElement.scrollWidth > innerWidth + 1) wrong.push(`the page is ${document.documentElement.scrollWidth} wide on a screen of ${innerWidth}`);
	for (const t of document.querySelectorAll('section table')) {
		const box = t.closest('section');
		if (shown(t) && getComputedStyle(t).overflowX === 'visible' && t.getBoundingClientRect().right > box.getBoundingClientRect().right + 1) wrong.push(`${describe(t)} is cut off at its right`);
	}
	for (const e of document.querySelectorAll('button, .button, input:not([type=hidden]), select')) {
		const r = e.getBoundingClientRect();
		const box = e.closest('section');
		if (shown(e) && box && r.right > box.getBoundingClientRect().right + 1) wrong.push(`${describe(e)} is cut off at its right`);
		if (shown(e) && !e.matches('.plain') && (r.width < 24 || r.height < 24)) wrong.push(`${describe(e)} is too small for a finger`);
	}
	return wrong;
})()
