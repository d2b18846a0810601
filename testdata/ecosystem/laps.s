# A boot sector that checks its disk. Lap after lap, each of 16 sectors has to hold the number
# of the lap, and gets the next. The serial port says "." for a lap, and "!" for a mistake.
	.code16
	.set base, 0x7c00
	.set buffer, 0x8000
start:	xor %ax, %ax
	mov %ax, %ds
	xor %edi, %edi
lap:	movw $16, base + sector - start
next:	mov $0x4200, %ax	# read
	call bios
	cmp %edi, buffer
	jne wrong
	incl buffer
	mov $0x4300, %ax	# write
	call bios
	decw base + sector - start
	jnz next
	inc %edi
	mov $'.', %al
	call say
	jmp lap
bios:	mov $base + packet - start, %si
	mov $0x80, %dl
	int $0x13
	jc wrong
	ret
say:	mov $0x3f8, %dx
	out %al, %dx
	ret
wrong:	mov $'!', %al
	call say
	cli
	hlt
packet:	.word 16, 1, buffer, 0
sector:	.quad 0
	.org 510
	.word 0xaa55
