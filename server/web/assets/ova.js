// Packs an OVF and its files into an OVA, which is a tar archive. The result only refers to the files, so nothing is read until it is sent.
const block = 512, utf8 = new TextEncoder();

const header = (type, size) => {
	const h = new Uint8Array(block), put = (at, text) => h.set(utf8.encode(text), at);
	put(0, 'file');
	put(100, '0000644');
	put(124, (size < 8 ** 11 ? size : 0).toString(8).padStart(11, '0'));
	put(148, ' '.repeat(8) + type);
	put(257, 'ustar\x0000');
	put(148, h.reduce((sum, byte) => sum + byte).toString(8).padStart(6, '0') + '\0');
	return h;
};
const entry = (type, content) => [header(type, content.size), content, new Uint8Array((block - content.size % block) % block)];

// A pax record begins with its own length. It allows any name, and sizes from 8 GiB on.
const record = (key, value) => {
	const text = ` ${key}=${value}\n`, bytes = utf8.encode(text).length;
	return bytes + String(bytes + String(bytes).length).length + text;
};

export const isOVF = (file) => /\.ovf$/i.test(file.name);

// missingDisks spares the user an upload of hours that could not be imported. The importer validates all the rest.
const missingDisks = async (ovf, files) => {
	const xml = new DOMParser().parseFromString(await ovf.slice(0, 4 << 20).text(), 'text/xml');
	const all = (tag) => [...xml.getElementsByTagNameNS('*', tag)];
	const attribute = (e, name) => [...e.attributes].find((a) => a.localName === name)?.value || '';
	const decoded = (name) => { try { return decodeURIComponent(name); } catch { return name; } };
	const fold = (name) => decoded(name).split(/[\\/]/).pop().normalize().toLowerCase();
	const disks = all('Disk').map((d) => attribute(d, 'fileRef'));
	return all('File').filter((f) => disks.includes(attribute(f, 'id'))).map((f) => attribute(f, 'href'))
		.filter((href) => !files.some((f) => fold(f.name).startsWith(fold(href)))); // it may be split or compressed
};

export const pack = async (files) => {
	const descriptors = files.filter(isOVF);
	if (descriptors.length !== 1) throw new Error('Select one image, or one .ovf file with its disks.');
	const missing = await missingDisks(descriptors[0], files);
	if (missing.length) throw new Error(`Select ${descriptors[0].name} together with ${missing.join(', ')}.`);
	const entries = [...descriptors, ...files.filter((f) => !isOVF(f))]
		.flatMap((f) => [...entry('x', new Blob([record('path', f.name), record('size', f.size)])), ...entry('0', f)]);
	return new Blob([...entries, new Uint8Array(2 * block)]);
};
